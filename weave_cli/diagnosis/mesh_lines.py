"""Selects the lines to draw in a picture of the mesh, for the web page and `weave status topology --svg`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final, Literal

from weave_cli.diagnosis.host_states import Host, HostCondition
from weave_cli.router_api.report.mesh import Router

#: More lines of one kind are unreadable.
_MAX_LINES: Final = 200

LineKind = Literal["healthy", "slow", "missing"]


@dataclass(frozen=True, slots=True)
class MeshLines:
    """The lines between hosts in a drawing of the mesh.

    `pairs` has host keys in drawing order; `note` says what is omitted.
    """

    pairs: dict[LineKind, list[tuple[str, str]]]
    note: str


def choose_lines(router: Router, hosts: Sequence[Host]) -> MeshLines:
    """Choose the links to draw between hosts, and classify them as healthy, slow or missing.

    Only this host's own links can be shown as slow; the speed of others is unknown.
    """
    own = router["Name"]
    linked = {
        (peer["Name"], link["Name"])
        for peer in router["Peers"]
        for link in peer["Connections"] or ()
        if link["Established"]
    }
    pairs: dict[LineKind, list[tuple[str, str]]] = {"healthy": [], "slow": [], "missing": []}
    # What other peers report about an unresponsive host is out of date for up to a minute.
    members = sorted(
        host.key for host in hosts if host.is_in_mesh and host.state is not HostCondition.NOT_RESPONDING
    )
    for pair in combinations(members, 2):
        pairs["healthy" if pair in linked and pair[::-1] in linked else "missing"].append(pair)
    # For a deliberately sparse mesh, show the links that exist instead of the missing ones.
    is_sparse = len(pairs["missing"]) > max(_MAX_LINES, len(pairs["healthy"]))
    for host in hosts:
        is_slow = host.state is HostCondition.SLOW and (own, host.key) in linked
        pairs["healthy" if host.state is HostCondition.OK else "slow" if is_slow else "missing"].append(
            (own, host.key)
        )
    common: LineKind = "missing" if is_sparse else "healthy"
    if len(pairs[common]) <= _MAX_LINES:
        return MeshLines(pairs, "")
    return MeshLines({**pairs, common: []}, f"{len(pairs[common])} {common} links are not drawn")
