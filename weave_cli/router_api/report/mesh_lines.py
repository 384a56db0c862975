"""Which lines a picture of the mesh has, in the web page and in `weave status topology --svg`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final, Literal

from weave_cli.router_api.report.host_states import Host, HostState
from weave_cli.router_api.report.reports import Router

#: More lines of a kind than this are a blur.
_MANY: Final = 200

LineKind = Literal["healthy", "slow", "missing"]


@dataclass(frozen=True, slots=True)
class MeshLines:
    """pairs: keys of hosts, in the order to draw them. note: what is left out."""

    pairs: dict[LineKind, list[tuple[str, str]]]
    note: str


def choose_lines(router: Router, hosts: Sequence[Host]) -> MeshLines:
    """Only of this host's own links is it known whether they are slow."""
    own = router["Name"]
    linked = {
        (peer["Name"], one["Name"])
        for peer in router["Peers"]
        for one in peer["Connections"] or ()
        if one["Established"]
    }
    pairs: dict[LineKind, list[tuple[str, str]]] = {"healthy": [], "slow": [], "missing": []}
    # What others say of a host that does not respond is out of date for up to a minute.
    members = sorted(
        host.key for host in hosts if host.is_in_mesh and host.state is not HostState.NOT_RESPONDING
    )
    for pair in combinations(members, 2):
        pairs["healthy" if pair in linked and pair[::-1] in linked else "missing"].append(pair)
    # A mesh that is sparse on purpose is told by the links that it has.
    is_sparse = len(pairs["missing"]) > max(_MANY, len(pairs["healthy"]))
    for host in hosts:
        is_slow = host.state is HostState.SLOW and (own, host.key) in linked
        pairs["healthy" if host.state is HostState.OK else "slow" if is_slow else "missing"].append(
            (own, host.key)
        )
    common: LineKind = "missing" if is_sparse else "healthy"
    if len(pairs[common]) <= _MANY:
        return MeshLines(pairs, "")
    return MeshLines({**pairs, common: []}, f"{len(pairs[common])} {common} links are not drawn")
