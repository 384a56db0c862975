"""The mesh as a graph, read from a router's report.

A router knows all links in the mesh, but overlay, encryption and round-trip time only for its own links.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from itertools import combinations

from weave_cli.base.durations import describe_duration
from weave_cli.diagnosis.connections import find_live_connections, is_encrypted
from weave_cli.diagnosis.host_states import Host, HostCondition, list_hosts, natural_key
from weave_cli.diagnosis.mesh_lines import MeshLines, choose_lines
from weave_cli.router_api.report.mesh import ROUND_TRIP, LocalConnection
from weave_cli.router_api.report.reports import Report


class LinkState(Enum):
    ESTABLISHED = "established"
    ONE_SIDED = "one-sided"
    """Only one end reports it as established, because it is just starting or ending."""
    PENDING = "pending"


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A host of the mesh."""

    name: str
    nickname: str
    hops: int | None
    """Number of links from us to it: 0 for this host, None if no established path exists."""
    via: str | None
    """Name of the neighbor that relays our frames to it; None for this host and its neighbors."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostLink:
    """A TCP connection between two hosts. `ends` are names, ours first, otherwise sorted."""

    ends: tuple[str, str]
    state: LinkState
    address: str
    """Address of the second end as the first one sees it, or the reverse if only that end reports it."""
    overlay: str | None = None
    """The overlay in use. This and the following fields are None if the report lacks them."""
    is_encrypted: bool | None = None
    round_trip_ms: float | None = None
    mtu: int | None = None
    path_mtu: int | str | None = None
    """The path's MTU, if it is lower than ours."""
    trouble: str | None = None
    """Why a better overlay is not used."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MissingPeer:
    """A peer that is expected but not in the mesh."""

    label: str
    """Address of a target, or nickname of a host that owns addresses."""
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """The nodes (this host first, then by nickname) and the links (ours first)."""

    nodes: tuple[Node, ...]
    links: tuple[HostLink, ...]
    absent: tuple[MissingPeer, ...]
    hosts: Mapping[str, Host]
    """The states of all other hosts, by key."""
    lines: MeshLines

    @property
    def own(self) -> Node:
        return self.nodes[0]

    @property
    def max_links(self) -> int:
        """Number of links in a full mesh of these nodes."""
        return len(self.nodes) * (len(self.nodes) - 1) // 2

    def own_links(self) -> Mapping[str, HostLink]:
        """Return this host's links, keyed by the name of the other end."""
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
    nodes.sort(key=lambda node: (node.name != own_name, natural_key(node.nickname), node.name))
    hosts = list_hosts(report)
    return Topology(
        nodes=tuple(nodes),
        links=tuple(links),
        absent=tuple(_list_missing(hosts)),
        hosts={host.key: host for host in hosts},
        lines=choose_lines(router, hosts),
    )


def missing_links(topology: Topology) -> Iterable[tuple[str, str]]:
    """Pairs of nodes without an established link."""
    established = {frozenset(link.ends) for link in topology.links if link.state is LinkState.ESTABLISHED}
    names = [node.name for node in topology.nodes]
    return (pair for pair in combinations(names, 2) if frozenset(pair) not in established)


def _links(report: Report, names: Iterable[str]) -> list[HostLink]:
    router = report["Router"]
    own_name = router["Name"]
    order = {
        name: index for index, name in enumerate(sorted(names, key=lambda name: (name != own_name, name)))
    }
    reported: dict[tuple[str, str], dict[str, tuple[bool, str]]] = {}
    for peer in router["Peers"]:
        for link in peer["Connections"] or ():
            if peer["Name"] in order and link["Name"] in order and peer["Name"] != link["Name"]:
                first, second = sorted((peer["Name"], link["Name"]), key=order.__getitem__)
                by_end = reported.setdefault((first, second), {})
                is_established = link["Established"] or by_end.get(peer["Name"], (False, ""))[0]
                by_end[peer["Name"]] = (is_established, link["Address"])
    details = find_live_connections(router)
    links = []
    for ends in sorted(reported, key=lambda ends: (order[ends[0]], order[ends[1]])):
        by_end = reported[ends]
        established = sum(is_established for is_established, _ in by_end.values())
        state = (LinkState.PENDING, LinkState.ONE_SIDED, LinkState.ESTABLISHED)[established]
        detail = details.get(ends[1]) if ends[0] == own_name else None
        address = by_end[ends[0] if ends[0] in by_end else ends[1]][1]
        links.append(
            _own_link(ends, state, detail) if detail else HostLink(ends=ends, state=state, address=address)
        )
    return links


def _own_link(ends: tuple[str, str], state: LinkState, connection: LocalConnection) -> HostLink:
    attributes = connection["Attrs"] or {}
    overlay = attributes.get("name")
    round_trip_us = attributes.get(ROUND_TRIP)
    mtu = attributes.get("mtu")
    path_mtu = attributes.get("path_mtu")
    known_keys = {"name", "mtu", "path_mtu", "encrypted", ROUND_TRIP}
    reasons = [f"{key}: {value}" for key, value in attributes.items() if key not in known_keys]
    return HostLink(
        ends=ends,
        state=state,
        address=connection["Address"],
        overlay=str(overlay) if overlay else None,
        is_encrypted=is_encrypted(connection),
        round_trip_ms=round_trip_us / 1000 if isinstance(round_trip_us, int) else None,
        mtu=mtu if isinstance(mtu, int) else None,
        path_mtu=path_mtu,
        trouble="; ".join(reasons) or None,
    )


def _count_hops(own_name: str, links: Iterable[HostLink]) -> dict[str, int]:
    """Count the hops to each host, over links that at least one end reports as established."""
    neighbors: dict[str, list[str]] = {}
    for link in links:
        if link.state is not LinkState.PENDING:
            neighbors.setdefault(link.ends[0], []).append(link.ends[1])
            neighbors.setdefault(link.ends[1], []).append(link.ends[0])
    hops = {own_name: 0}
    queue = deque([own_name])
    while queue:
        name = queue.popleft()
        for other in neighbors.get(name, ()):
            if other not in hops:
                hops[other] = hops[name] + 1
                queue.append(other)
    return hops


def _list_missing(hosts: Iterable[Host]) -> Iterable[MissingPeer]:
    """Describe each host that is not in the mesh."""
    for host in hosts:
        if host.is_in_mesh:
            continue
        parts = [host.reason or host.state]
        if host.seconds is not None and host.has_problem:
            state = "gone: not reachable" if host.state is HostCondition.GONE else "not reachable"
            parts = [f"{state} for {describe_duration(host.seconds)}: {host.reason}"]
        if host.owned:
            parts.append(f"owns {host.owned} addresses")
        yield MissingPeer(label=host.label, reason="; ".join(parts))
