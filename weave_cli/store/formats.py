"""Reads the router's database as earlier releases have stored it. Works on plain values, without I/O.

Nothing is converted: after a failed upgrade, the last release runs again on the same file. A missing key that
is not mentioned here means the same as in a new database.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from weave_cli.base.constants import MESH_PORT
from weave_cli.base.host_port import move_port
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName

#: 0.10.0 did not store the network on which a Compose project had a name.
ANY_NETWORK: Final = ""


def complete_name(row: Mapping[str, Any]) -> dict[str, Any]:
    """Add the keys that a persistent name of an earlier release may lack."""
    return {"link": 0, "boot": "", "local_subnet": "", **row}


def read_name_uses(projects: Json, networks: Json) -> Iterator[tuple[str, str]]:
    """Pair the projects that had a name with their network IDs. 0.10.0 stored only the projects."""
    for project in projects.texts():
        for network in networks.get(project, [ANY_NETWORK]).texts():
            yield project, network


def read_earlier_uses(removed_service: Json) -> Iterator[tuple[str, str]]:
    """The same for the name of a removed service. 0.9.0 stored neither."""
    projects = removed_service.get("earlier_projects", [])
    return read_name_uses(projects, removed_service.get("earlier_networks", {}))


def read_first_addresses(name_history: Json) -> tuple[str, ...]:
    """The host's earliest addresses. An early history has only the latest ones."""
    return name_history.get("first", []).texts() or name_history.get("addresses", []).texts()


def infer_former_port(targets: Collection[str], peers: Iterable[str], port: int) -> int | None:
    """The port of the last run, which releases before 0.5.0 did not store; None if nothing shows a change.

    targets: the stored ones. peers: those of the command line, which a relaunch has moved to `port`.
    """
    is_moved = any(peer not in targets and move_port(peer, port, MESH_PORT) in targets for peer in peers)
    return MESH_PORT if is_moved else None


def infer_invited(
    dialled: Iterable[tuple[str, str]],
    names: Mapping[str, PeerName],
    find_peer: Callable[[str], PeerName | None],
) -> dict[str, str]:
    """Map the targets from `weave invite --dial` to host keys, which 0.8.0 did not store.

    dialled: the target and the key of each use of an invitation. names: the peer names by key.
    find_peer: returns the peer that was last seen at a target.
    """
    return {target: key for target, key in dialled if find_peer(target) == names.get(key)}
