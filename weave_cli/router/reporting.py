"""Builds the part of the report that describes the mesh. Each subsystem adds its own fields to it.

Text that peers control is escaped here, because it ends up in status pages, logs and shells.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterator
from datetime import UTC, datetime
from typing import Final

from weave_cli import __version__
from weave_cli.base.clock import ToUnix
from weave_cli.base.connection_failures import (
    DIAL_FAILURES,
    INCOMPATIBILITIES,
    PASSWORD_MISMATCHES,
    FailureCode,
)
from weave_cli.base.constants import TAP_DEVICE, VXLAN_DEVICE
from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.diagnosis.connections import format_failure
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.mesh.dialling.schedule import TargetStatus
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router.wire.intro import MAX_PROTOCOL_VERSION
from weave_cli.router_api.report.mesh import ROUND_TRIP, LocalConnection, PeerLabel, Router
from weave_cli.router_api.report.reports import NO_VERSION_CHECK, Report

_REFUSALS: Final = PASSWORD_MISMATCHES | INCOMPATIBILITIES | {FailureCode.UNKNOWN_ADDRESS}


def make_report(
    context: RouterContext, peers: PeersSubsystem, datapath: DataPathSubsystem, *, is_ready: bool
) -> Report:
    return {
        "Ready": is_ready,
        "Version": __version__,
        "VersionCheck": NO_VERSION_CHECK,
        "Router": _router(context, peers, datapath),
    }


def _router(context: RouterContext, peers: PeersSubsystem, datapath: DataPathSubsystem) -> Router:
    node = context.node
    options = context.options
    now = context.clock()
    overlays = datapath.core.connections
    # Formatted once, because each peer appears in the connection lists of all others.
    names = {peer.name: format_peer_name(peer.name) for peer in node.peers()}
    nicknames = {peer.name: escape_line(peer.nickname) for peer in node.peers()}
    report: Router = {
        "Protocol": "weave",
        "ProtocolMinVersion": options.lowest_protocol_version,
        "ProtocolMaxVersion": MAX_PROTOCOL_VERSION,
        "Encryption": options.password_file is not None,
        "PeerDiscovery": options.discovery,
        "Name": format_peer_name(context.name),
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
        "Connections": [
            *_list_connections(context, peers, overlays),
            *_list_targets(node, peers.finder.list_departed(), now, context.to_unix),
        ],
        "TerminationCount": peers.runner.terminations,
        "Targets": peers.targets.wanted(),
        "OverlayDiagnostics": overlays.diagnostics(),
        "TrustedSubnets": [str(subnet) for subnet in options.trusted_subnets],
        "Interface": f"{VXLAN_DEVICE} (via kernel), {TAP_DEVICE} (via sleeve)",
        "CaptureStats": None,
        "UnreachablePeers": [
            {
                "Name": format_peer_name(peer.name),
                "NickName": escape_line(peer.nickname),
                "Address": peer.address,
                "Seconds": peer.seconds,
                "Refusal": escape_line(str(peer.failure or "")),
                **format_failure(peer.failure),
            }
            for peer in peers.contacts.unreachable()
        ],
        "SilentPeers": peers.contacts.list_silent(),
        "RefusedHosts": peers.contacts.list_refused(),
        "MACs": [
            {
                "Mac": mac.hex(":"),
                **_label_peer(node, peer),
                "LastSeen": datetime.fromtimestamp(last_seen, UTC).isoformat().replace("+00:00", "Z"),
            }
            for mac, (peer, last_seen) in sorted(datapath.core.macs.seen().items())
        ],
    }
    if peers.listen_address.missing:
        report["MissingAddress"] = peers.listen_address.missing
    if unknown := peers.runner.transport.unknown_routers.report(now):
        report["UnknownRouters"] = unknown
    if outages := peers.monitor.outages.report(now):
        report["Outages"] = outages
    if behind_nat := peers.finder.nat.report():
        report["NatPeers"] = behind_nat
    if shortcut := datapath.shortcut.report():
        report["Shortcut"] = shortcut
    if (users := peers.runner.transport.old_password_users()) is not None:
        report["OldPasswordUsers"] = [_label_peer(node, name) for name in users]
    if conflicts := peers.guard.conflicts.current(now):
        report["NameConflicts"] = [
            {
                "Name": format_peer_name(conflict.name),
                "NickName": escape_line(conflict.nickname),
                "Original": conflict.original,
                "Copy": conflict.copy,
            }
            for conflict in conflicts
        ]
    return report


def _list_connections(
    context: RouterContext, peers: PeersSubsystem, overlays: OverlayConnections
) -> Iterator[LocalConnection]:
    runner = peers.runner
    has_password = context.options.password_file is not None
    for connection in context.node.connections():
        conn_id = connection.conn_id
        # Attribute values can contain text from the peer.
        attributes = {
            key: escape_line(value) if isinstance(value, str) else value
            for key, value in overlays.attributes(conn_id).items()
        }
        overlay = attributes.get("name", "none") if connection.established else "none"
        is_encrypted = has_password and runner.is_encrypted(conn_id)
        encryption = f"{'encrypted' if is_encrypted else 'unencrypted':<11} " if has_password else ""
        if is_encrypted and attributes:
            attributes["encrypted"] = True
        round_trip_us = runner.round_trip_us(conn_id)
        if round_trip_us is not None and attributes:
            attributes[ROUND_TRIP] = round_trip_us
        peer = _label_peer(context.node, connection.remote)
        entry: LocalConnection = {
            "Address": connection.address,
            "Outbound": connection.outbound,
            "State": "established" if connection.established else "pending",
            "Info": f"{encryption}{overlay:<6} {peer['Name']}({peer['NickName']})",
            "Attrs": attributes or None,
            "Seconds": overlays.seconds_unchanged(conn_id),
            "Peer": peer,
            "Encrypted": is_encrypted,
        }
        if fallback := overlays.fallback(conn_id):
            entry["Fallback"] = {**fallback, "Reason": escape_line(fallback["Reason"])}
        if overlays.is_only_sleeve_down(conn_id):
            entry["SleeveDown"] = True
        if udp_source := peers.find_udp_source(conn_id):
            entry["UdpSource"] = udp_source
        yield entry


def _list_targets(
    node: MeshNode, departed: Container[str], now: float, to_unix: ToUnix
) -> Iterator[LocalConnection]:
    """Yield the targets that have no connection."""
    connected = {connection.other_address for connection in node.connections() if connection.established}
    for target in node.targets():
        entry: LocalConnection = {
            "Address": target.address,
            "Outbound": True,
            "State": target.state,
            "Info": escape_line(_target_info(target, to_unix)),
            "Attrs": None,
            "Seconds": max(0, int(now - target.since)),
        }
        if target.next_try is not None:
            entry["RetrySeconds"] = max(0, math.ceil(target.next_try - now))
        failure = target.failure if target.state in ("failed", "retrying") else None
        is_refused = failure is not None and failure.code in _REFUSALS
        if target.address in departed and not is_refused:
            entry["HasLeft"] = True
        if target.address in connected and (target.failure is None or target.failure.code in DIAL_FAILURES):
            entry["UsesOtherFamily"] = True
        yield {**entry, "Error": escape_line(str(failure or "")), **format_failure(failure)}


def _label_peer(node: MeshNode, name: PeerName) -> PeerLabel:
    return {"Name": format_peer_name(name), "NickName": escape_line(node.nickname_of(name))}


def _target_info(target: TargetStatus, to_unix: ToUnix) -> str:
    """Describe a target in the Go router's format."""
    match target.state:
        case "failed":
            return f"{target.failure}, retry: {_format_time(target.next_try, to_unix)}"
        case "waiting":
            return f"until: {_format_time(target.next_try, to_unix)}"
        case "retrying":
            return str(target.failure or "")
    return ""


def _format_time(when: float | None, to_unix: ToUnix) -> str:
    """Format a time like Go's `time.Time.String`."""
    if when is None:
        return "never"
    return f"{datetime.fromtimestamp(to_unix(when), UTC):%Y-%m-%d %H:%M:%S.%f} +0000 UTC"
