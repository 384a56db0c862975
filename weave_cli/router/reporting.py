"""Makes the router's report from the state of its parts.

Texts that peers choose are escaped here: status pages, logs and shells are made from the report.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from weave_cli import __version__
from weave_cli.base.escaping import escape_line
from weave_cli.base.names import TAP_DEVICE, VXLAN_DEVICE, PeerName, format_peer_name
from weave_cli.net.addresses import format_address
from weave_cli.router.datapath.datapath import DataPlane
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router.mesh.dial_schedule import TargetStatus
from weave_cli.router.mesh.name_conflicts import NameConflict
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.options import Options
from weave_cli.router.peers import peer_contacts
from weave_cli.router.wire.intro import HIGHEST_VERSION
from weave_cli.router_api.report.other_hosts import RefusedHost, SilentPeer
from weave_cli.router_api.report.reports import (
    NO_VERSION_CHECK,
    ROUND_TRIP,
    Dns,
    Ipam,
    LocalConnection,
    Report,
    Router,
)
from weave_cli.router_api.report.storage import Storage


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportSources:
    """Parts of the router that the report covers."""

    options: Options
    name: PeerName
    is_ready: bool
    now: float
    node: MeshNode
    targets: Sequence[str]
    dataplane: DataPlane
    terminations: int
    is_encrypted: Callable[[int], bool]
    round_trip_us: Callable[[int], int | None]
    allocator: Allocator | None
    registry: NameRegistry | None
    dns_server: DnsServer | None
    name_conflicts: Sequence[NameConflict] = ()
    unreachable: Sequence[peer_contacts.UnreachablePeer] = ()
    silent: Sequence[SilentPeer] = ()
    refused: Sequence[RefusedHost] = ()
    old_password_users: Sequence[PeerName] | None = None
    """None if this host accepts one password only."""
    storage: Storage | None = None
    """What is wrong with the router's disk."""


def make_report(sources: ReportSources) -> Report:
    report: Report = {
        "Ready": sources.is_ready,
        "Version": __version__,
        "VersionCheck": NO_VERSION_CHECK,
        "Router": _router(sources),
    }
    if sources.allocator:
        report["IPAM"] = report_addresses(sources.allocator)
    if sources.registry and sources.dns_server:
        report["DNS"] = _dns(sources.registry, sources.dns_server)
    if sources.storage:
        report["Storage"] = sources.storage
    return report


def _router(sources: ReportSources) -> Router:
    node, options = sources.node, sources.options
    # Each of them is in the lists of all others.
    names = {peer.name: format_peer_name(peer.name) for peer in node.peers()}
    nicknames = {peer.name: escape_line(peer.nickname) for peer in node.peers()}
    report: Router = {
        "Protocol": "weave",
        "ProtocolMinVersion": options.lowest_protocol_version,
        "ProtocolMaxVersion": HIGHEST_VERSION,
        "Encryption": options.password_file is not None,
        "PeerDiscovery": options.discovery,
        "Name": format_peer_name(sources.name),
        "NickName": escape_line(options.nickname),
        "Port": options.port,
        "Peers": [
            {
                "Name": format_peer_name(peer.name),
                "NickName": escape_line(peer.nickname),
                "UID": peer.uid,
                "ShortID": peer.short_id or 0,
                "Version": peer.version,
                "Connections": [
                    {
                        "Name": names.get(link.remote) or format_peer_name(link.remote),
                        "NickName": nicknames.get(link.remote, ""),
                        "Address": escape_line(link.address),
                        "Outbound": link.outbound,
                        "Established": link.established,
                    }
                    for link in peer.links
                ],
            }
            for peer in node.peers()
        ],
        "UnicastRoutes": [
            {"Dest": format_peer_name(peer), "Via": format_peer_name(hop)}
            for peer, hop in sorted(node.frame_routes.items())
        ],
        "BroadcastRoutes": [
            {"Source": format_peer_name(name), "Via": [*map(format_peer_name, node.frame_broadcast(name))]}
            for name in sorted(peer.name for peer in node.peers())
        ],
        "Connections": _connections(sources),
        "TerminationCount": sources.terminations,
        "Targets": list(sources.targets),
        "OverlayDiagnostics": sources.dataplane.connections.diagnostics(),
        "TrustedSubnets": [str(subnet) for subnet in options.trusted_subnets],
        "Interface": f"{VXLAN_DEVICE} (via kernel), {TAP_DEVICE} (via sleeve)",
        "CaptureStats": None,
        "UnreachablePeers": [
            {
                "Name": format_peer_name(one.name),
                "NickName": escape_line(one.nickname),
                "Address": one.address,
                "Seconds": one.seconds,
                "Refusal": escape_line(one.refusal),
            }
            for one in sources.unreachable
        ],
        "SilentPeers": list(sources.silent),
        "RefusedHosts": list(sources.refused),
        "MACs": [
            {
                "Mac": mac.hex(":"),
                "Name": format_peer_name(peer),
                "NickName": escape_line(node.nickname_of(peer)),
                "LastSeen": datetime.fromtimestamp(seen, UTC).isoformat().replace("+00:00", "Z"),
            }
            for mac, (peer, seen) in sorted(sources.dataplane.macs.seen().items())
        ],
    }
    if sources.old_password_users is not None:
        report["OldPasswordUsers"] = [
            {"Name": format_peer_name(peer), "NickName": escape_line(node.nickname_of(peer))}
            for peer in sources.old_password_users
        ]
    if sources.name_conflicts:
        report["NameConflicts"] = [
            {
                "Name": format_peer_name(one.name),
                "NickName": escape_line(one.nickname),
                "Original": one.original,
                "Copy": one.copy,
            }
            for one in sources.name_conflicts
        ]
    return report


def _connections(sources: ReportSources) -> list[LocalConnection]:
    """Live connections first, then targets without one."""
    lines: list[LocalConnection] = []
    for one in sources.node.connections():
        # They tell of refusals in the peer's words.
        attributes = {
            key: escape_line(value) if isinstance(value, str) else value
            for key, value in sources.dataplane.connections.attributes(one.conn_id).items()
        }
        overlay = attributes.get("name", "none") if one.established else "none"
        sealing = ""
        if sources.options.password_file is not None:
            is_encrypted = sources.is_encrypted(one.conn_id)
            sealing = f"{'encrypted' if is_encrypted else 'unencrypted':<11} "
            if is_encrypted and attributes:
                attributes = {**attributes, "encrypted": True}
        round_trip_us = sources.round_trip_us(one.conn_id)
        if round_trip_us is not None and attributes:
            attributes = {**attributes, ROUND_TRIP: round_trip_us}
        who = f"{format_peer_name(one.remote)}({escape_line(sources.node.nickname_of(one.remote))})"
        lines.append(
            {
                "Address": one.address,
                "Outbound": one.outbound,
                "State": "established" if one.established else "pending",
                "Info": f"{sealing}{overlay:<6} {who}",
                "Attrs": attributes or None,
                "Seconds": sources.dataplane.connections.seconds_unchanged(one.conn_id),
            }
        )
    for target in sources.node.targets():
        lines.append(
            {
                "Address": target.address,
                "Outbound": True,
                "State": target.state,
                "Info": escape_line(_target_info(target)),
                "Attrs": None,
                "Seconds": max(0, int(sources.now - target.since)),
            }
        )
        if target.next_try is not None:
            lines[-1]["RetrySeconds"] = max(0, math.ceil(target.next_try - sources.now))
    return lines


def _target_info(target: TargetStatus) -> str:
    """The text for a target without a connection, as Go routers have it."""
    match target.state:
        case "failed":
            return f"{target.last_error}, retry: {_moment(target.next_try)}"
        case "waiting":
            return f"until: {_moment(target.next_try)}"
        case "retrying":
            return target.last_error or ""
    return ""


def _moment(when: float | None) -> str:
    """A time in Go's default format."""
    if when is None:
        return "never"
    return f"{datetime.fromtimestamp(when, UTC):%Y-%m-%d %H:%M:%S.%f} +0000 UTC"


def report_addresses(allocator: Allocator) -> Ipam:
    """The allocator's part of the report."""
    view = allocator.view()
    report: Ipam = {
        "Paxos": {"Elector": view.is_voter, "KnownNodes": view.known_nodes, "Quorum": view.quorum}
        if view.is_electing
        else None,
        "Range": as_cidr(view.whole),
        "RangeNumIPs": view.whole.size,
        "ActiveIPs": view.active,
        "DefaultSubnet": str(view.default_subnet),
        "Entries": [
            {
                "Token": format_address(entry.token),
                "Size": entry.size,
                "Peer": format_peer_name(entry.peer),
                "Nickname": escape_line(entry.nickname),
                "IsKnownPeer": entry.is_known,
                "Version": entry.version,
            }
            for entry in view.entries
        ]
        or None,
        "PendingClaims": [
            {
                "Ident": one.ident,
                "CIDR": {"Addr": format_address(one.cidr.address), "PrefixLen": one.cidr.prefix_len},
            }
            for one in view.pending_claims
        ]
        or None,
        "PendingAllocates": [f"{one.ident} {one.subnet}" for one in view.pending_allocations] or None,
    }
    if (refusal := allocator.why_not()) is not None:
        report["Refusal"] = escape_line(refusal)
    return report


def _dns(registry: NameRegistry, server: DnsServer) -> Dns:
    return {
        "Domain": registry.domain,
        "Upstream": list(server.upstream_servers()),
        "Address": f"{server.listen_address}:{server.port}",
        "TTL": server.ttl,
        "Entries": [
            {
                "Hostname": escape_line(entry.hostname),
                "Origin": format_peer_name(entry.origin),
                "ContainerID": escape_line(entry.container_id),
                "Address": format_address(entry.address),
                "Version": entry.version,
                "Tombstone": entry.tombstone,
            }
            for entry in registry.entries()
        ],
    }
