"""Lists the containers that a request for an address may be for, on engines that do not name it.

Each row takes Docker's time, and so does each probe that follows. A host may have thousands of exited
containers, so only those are listed that are likely to be started.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_networks, uses_other_namespace
from weave_cli.engine.lookup import list_container_rows, list_newest_rows, map_network_members
from weave_cli.engine.network_references import find_network_id
from weave_cli.router_api.discovery import ONEOFF_LABEL

#: This many of the newest exited containers are listed, and as many of the exited replicas of Compose.
_MAX_EXITED: Final = 64
_NOT_EXITED: Final = ("created", "restarting", "running", "paused")


class Unconnected(NamedTuple):
    states: dict[str, str]
    """By container ID. A container that has never run is `created`."""
    is_complete: bool
    """False if some exited containers may be missing."""


def list_new(client: Docker, subnet: str, address_drivers: Collection[str]) -> Collection[str]:
    """The IDs of those containers of `list_unconnected` that have never run."""
    networks = _Networks(client, subnet, address_drivers)
    return networks.select_unconnected(list_container_rows(client, all=True, filters={"status": "created"}))


def list_unconnected(
    client: Docker, subnet: str, address_drivers: Collection[str], stopped: Collection[str]
) -> Unconnected:
    """Containers that Docker may be connecting to a network with this subnet with a dynamic address.

    stopped: the IDs of containers to consider, however many newer ones have exited.
    """
    networks = _Networks(client, subnet, address_drivers)
    rows = list_container_rows(client, all=True, filters={"status": _NOT_EXITED})
    exited = list_newest_rows(client, _MAX_EXITED, status="exited")
    is_complete = len(exited) < _MAX_EXITED
    if not is_complete:
        # Compose starts several containers at the same moment, unlike `docker start`.
        exited += list_newest_rows(client, _MAX_EXITED, status="exited", label=f"{ONEOFF_LABEL}=False")
        if missing := set(stopped).difference(row["Id"] for row in (*rows, *exited)):
            exited += list_container_rows(client, all=True, filters={"id": sorted(missing)})
    return Unconnected(networks.select_unconnected((*rows, *exited)), is_complete)


class _Networks:
    """Docker's networks, divided into those that have the subnet and the others."""

    def __init__(self, client: Docker, subnet: str, address_drivers: Collection[str]) -> None:
        networks = list_driver_networks(client)
        self._members: list[set[str]] = []
        self._names = {network.id: network.name for network in networks}
        self._others = set(self._names)
        for network in networks:
            if network.address_driver in address_drivers and network.subnet == subnet:
                self._others.remove(network.id)
                endpoints = map_network_members(client, network.id).items()
                # While a container starts, its endpoint has its name, but not its ID.
                self._members.append(
                    {key for key, _ in endpoints} | {f"/{entry.get('Name')}" for _, entry in endpoints}
                )

    def select_unconnected(self, rows: Iterable[ContainerRow]) -> dict[str, str]:
        """Return the states of the containers that may need an address in the subnet, by ID.

        Excluded are containers with an endpoint on each such network, those without their own network
        namespace, and stopped ones that join no such network or have a configured address.
        """
        return {
            row["Id"]: row["State"]
            for row in rows
            if not all(names.intersection((row["Id"], *(row.get("Names") or ()))) for names in self._members)
            and not uses_other_namespace((row.get("HostConfig") or {}).get("NetworkMode") or "")
            and not _joins_only(row, self._others, self._names)
        }


def _joins_only(row: ContainerRow, networks: Collection[str], names: Mapping[str, str]) -> bool:
    """Whether a stopped container joins only these networks at its start, or others with a fixed address.

    A running one may be joining any. Without networks, Docker chooses one at the start.
    """
    entries = read_networks(row)
    return (
        row.get("State") in ("created", "exited")
        and bool(entries)
        and all(
            (entry.get("NetworkID") or find_network_id(key, names)) in networks
            or (entry.get("IPAMConfig") or {}).get("IPv4Address")
            for key, entry in entries.items()
        )
    )
