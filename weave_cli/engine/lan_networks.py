"""Docker networks that put containers directly on a LAN."""

from __future__ import annotations

from typing import Final

from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import SHORT_ID_LENGTH, read_row_name
from weave_cli.engine.lookup import list_container_rows, list_network_rows
from weave_cli.engine.network_references import list_joined

#: The kernel's names for their kinds of devices are the same.
LAN_DRIVERS: Final = ("macvlan", "ipvlan")


def is_lan(network: NetworkRow) -> bool:
    """Whether the network gives its containers a default route that bypasses the host."""
    return network["Driver"] in LAN_DRIVERS and not network.get("Internal")


def map_multicast_lan_members(docker: Docker) -> dict[str, set[str]]:
    """Return the containers, running or not, on a LAN with multicast: by name, the IDs of all their networks.

    Unlike `inspect`, this does not block while a container starts. Raises DockerError.
    """
    networks = list_network_rows(docker)
    lans = {row["Id"] for row in networks if is_lan(row) and _has_multicast(row)}
    if not lans:
        return {}
    names = {row["Id"]: row["Name"] for row in networks}
    # Until its first start, a container lists a network as the user wrote it.
    keys = [key for lan in sorted(lans) for key in (lan, lan[:SHORT_ID_LENGTH], names[lan])]
    # This runs for each start, so it must not list all containers.
    rows = list_container_rows(docker, all=True, filters={"network": keys})
    joined = {read_row_name(row): {network_id for network_id, _ in list_joined(row, names)} for row in rows}
    return {name: network_ids for name, network_ids in joined.items() if network_ids & lans}


def _has_multicast(network: NetworkRow) -> bool:
    return (network.get("Options") or {}).get("ipvlan_mode") not in ("l3", "l3s")
