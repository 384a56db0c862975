"""Docker networks that put containers directly on a LAN."""

from __future__ import annotations

from typing import Final

from weave_cli.engine.client import Docker
from weave_cli.engine.facts import Facts, read_networks, read_row_name
from weave_cli.engine.lookup import list_container_rows, list_network_rows

#: The kernel's names for their kinds of devices are the same.
LAN_DRIVERS: Final = ("macvlan", "ipvlan")


def is_lan(network: Facts) -> bool:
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
    # Until its first start, a container lists a network as the user wrote it.
    ids = {key: row["Id"] for row in networks for key in (row["Id"], row["Id"][:12], row["Name"])}
    # This runs for each start, so it must not list all containers.
    rows = list_container_rows(
        docker, all=True, filters={"network": [key for key in ids if ids[key] in lans]}
    )
    joined = {read_row_name(row): {ids[key] for key in read_networks(row) if key in ids} for row in rows}
    return {name: network_ids for name, network_ids in joined.items() if network_ids & lans}


def _has_multicast(network: Facts) -> bool:
    return (network.get("Options") or {}).get("ipvlan_mode") not in ("l3", "l3s")
