"""The mesh as a graph, read from a router's report.

A router knows all links of the mesh. Overlay, encryption and round trip are known of its own links only.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from itertools import combinations

from weave_cli.base.durations import describe_duration
from weave_cli.router_api.report.host_states import Host, HostState, list_hosts, natural
from weave_cli.router_api.report.mesh_lines import MeshLines, choose_lines
from weave_cli.router_api.report.report_states import find_live_connections
from weave_cli.router_api.report.reports import ROUND_TRIP, LocalConnection, Report


class LinkState(Enum):
    ESTABLISHED = "established"
    ONE_SIDED = "one-sided"
    """Only one end says that it is established: it is just starting or ending."""
    PENDING = "pending"


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A host of the mesh."""

    name: str
    nickname: str
    hops: int | None
    """Number of links between us and it, 0 for ourselves; None if no established links lead there."""
    via: str | None
    """Name of the neighbour that relays our frames to it; None for ourselves and for neighbours."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A TCP connection between two hosts. `ends` are names, ours first, otherwise sorted."""

    ends: tuple[str, str]
    state: LinkState
    address: str
    """Address of the second end as the first one sees it, or the reverse if only that end reports it."""
    overlay: str | None = None
    """The overlay in use: vxlan or sleeve. This and all below are None if the report does not say."""
    is_encrypted: bool | None = None
    round_trip_ms: float | None = None
    mtu: int | None = None
    path_mtu: int | str | None = None
    """Set if the path's MTU is lower than ours."""
    trouble: str | None = None
    """Why a better overlay is not used."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MissingPeer:
    """A peer that should be there but is not."""

    label: str
    """Address of a target, or nickname of a host that owns addresses."""
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """Nodes, ourselves first, then by nickname; and links, ours first."""

    nodes: tuple[Node, ...]
    links: tuple[Link, ...]
    absent: tuple[MissingPeer, ...]
    hosts: Mapping[str, Host]
    """The state of all others, by key."""
    lines: MeshLines

    @property
    def own(self) -> Node:
        return self.nodes[0]

    @property
    def most_links(self) -> int:
        """Number of links in a full mesh of these nodes."""
        return len(self.nodes) * (len(self.nodes) - 1) // 2

    def own_links(self) -> Mapping[str, Link]:
        """By the name of the other end."""
        return {link.ends[1]: link for link in self.links if link.ends[0] == self.own.name}

    def count(self, state: LinkState) -> int:
        return sum(link.state is state for link in self.links)


def read_topology(report: Report) -> Topology:
    router = report["Router"]
    own_name = router["Name"]
    nicknames = {peer["Name"]: peer["NickName"] for peer in router["Peers"]}
    nicknames.setdefault(own_name, router["NickName"])
    links = _links(report, nicknames.keys())
    hops = _count_hops(own_name, links)
    via = {route["Dest"]: route["Via"] for route in router["UnicastRoutes"]}
    nodes = [
        Node(
            name=name,
            nickname=nickname,
            hops=hops.get(name),
            via=via.get(name) if via.get(name, name) not in (name, own_name) and hops.get(name) else None,
        )
        for name, nickname in nicknames.items()
    ]
    nodes.sort(key=lambda node: (node.name != own_name, natural(node.nickname), node.name))
    hosts = list_hosts(report)
    return Topology(
        nodes=tuple(nodes),
        links=tuple(links),
        absent=tuple(_absent(hosts)),
        hosts={host.key: host for host in hosts},
        lines=choose_lines(router, hosts),
    )


def missing_links(topology: Topology) -> Iterable[tuple[str, str]]:
    """Pairs of nodes without an established link."""
    there = {frozenset(link.ends) for link in topology.links if link.state is LinkState.ESTABLISHED}
    names = [node.name for node in topology.nodes]
    return (pair for pair in combinations(names, 2) if frozenset(pair) not in there)


def _links(report: Report, names: Iterable[str]) -> list[Link]:
    router = report["Router"]
    own_name = router["Name"]
    order = {
        name: place for place, name in enumerate(sorted(names, key=lambda name: (name != own_name, name)))
    }
    told: dict[tuple[str, str], dict[str, tuple[bool, str]]] = {}
    for peer in router["Peers"]:
        for one in peer["Connections"] or ():
            if peer["Name"] in order and one["Name"] in order and peer["Name"] != one["Name"]:
                first, second = sorted((peer["Name"], one["Name"]), key=order.__getitem__)
                by_end = told.setdefault((first, second), {})
                is_established = one["Established"] or by_end.get(peer["Name"], (False, ""))[0]
                by_end[peer["Name"]] = (is_established, one["Address"])
    details = find_live_connections(router)
    found = []
    for ends in sorted(told, key=lambda ends: (order[ends[0]], order[ends[1]])):
        by_end = told[ends]
        established = Counter(is_established for is_established, _ in by_end.values())[True]
        state = (LinkState.PENDING, LinkState.ONE_SIDED, LinkState.ESTABLISHED)[established]
        detail = details.get(ends[1]) if ends[0] == own_name else None
        address = by_end[ends[0] if ends[0] in by_end else ends[1]][1]
        found.append(
            _own_link(ends, state, detail) if detail else Link(ends=ends, state=state, address=address)
        )
    return found


def _own_link(ends: tuple[str, str], state: LinkState, one: LocalConnection) -> Link:
    attributes = one["Attrs"] or {}
    overlay = attributes.get("name")
    round_trip_us = attributes.get(ROUND_TRIP)
    mtu = attributes.get("mtu")
    path_mtu = attributes.get("path_mtu")
    own = {"name", "mtu", "path_mtu", "encrypted", ROUND_TRIP}
    troubles = [f"{key}: {value}" for key, value in attributes.items() if key not in own]
    return Link(
        ends=ends,
        state=state,
        address=one["Address"],
        overlay=str(overlay) if overlay else None,
        is_encrypted=one["Info"].startswith("encrypted "),
        round_trip_ms=round_trip_us / 1000 if isinstance(round_trip_us, int) else None,
        mtu=mtu if isinstance(mtu, int) else None,
        path_mtu=path_mtu,
        trouble="; ".join(troubles) or None,
    )


def _count_hops(own_name: str, links: Iterable[Link]) -> dict[str, int]:
    """Distances over links that at least one end reports as established."""
    beside: dict[str, list[str]] = {}
    for link in links:
        if link.state is not LinkState.PENDING:
            beside.setdefault(link.ends[0], []).append(link.ends[1])
            beside.setdefault(link.ends[1], []).append(link.ends[0])
    hops = {own_name: 0}
    waiting = deque([own_name])
    while waiting:
        name = waiting.popleft()
        for other in beside.get(name, ()):
            if other not in hops:
                hops[other] = hops[name] + 1
                waiting.append(other)
    return hops


def _absent(hosts: Iterable[Host]) -> Iterable[MissingPeer]:
    """One for each host."""
    for one in hosts:
        if one.is_in_mesh:
            continue
        words = [one.reason or one.state]
        if one.seconds is not None and one.has_problem:
            state = "gone: not reachable" if one.state is HostState.GONE else "not reachable"
            words = [f"{state} for {describe_duration(one.seconds)}: {one.reason}"]
        if one.owned:
            words.append(f"owns {one.owned} addresses")
        yield MissingPeer(label=one.label, reason="; ".join(words))
