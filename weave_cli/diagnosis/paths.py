"""Assesses the path of frames on one connection, for its finding and for the state of its host. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from weave_cli.diagnosis.advice import advise_on_mtu, advise_on_ports, advise_on_slowdown
from weave_cli.diagnosis.connections import find_fallback, find_peer, find_slowdown
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.mtu import advise_on_mismatch, find_larger_containers, is_at_minimum
from weave_cli.diagnosis.slow_paths import explain_missing_wireguard, explain_sleeve
from weave_cli.router_api.report.mesh import (
    KERNEL_OVERLAYS,
    FallbackCode,
    LocalConnection,
    OverlayFallback,
    Router,
)
from weave_cli.router_api.report.mtu import PeerMtu

CUT_OFF: Final = "containers on the two hosts cannot reach each other"
_STATE: Final = "connections.state"


class PathFinding(NamedTuple):
    """A finding, with the `reason` and `note` of its `Host`. Without a reason, the path is not impaired."""

    finding: Finding
    reason: str = ""
    note: str = ""


def assess_path(connection: LocalConnection, router: Router) -> Iterator[PathFinding]:
    """Yield the finding about the overlay, and another one if the path is too narrow."""
    peer = find_peer(connection)
    nickname = peer["NickName"] if peer else ""
    label = f"{nickname} ({connection['Address']})"
    yield _assess_overlay(label, connection, router)
    attributes = connection["Attrs"] or {}
    if (path_mtu := attributes.get("path_mtu")) is None:
        return
    mtu = attributes.get("mtu")
    if is_at_minimum(router.get("Mtu")):
        yield PathFinding(
            note("connections.mtu", f"{label}: the path is too narrow for whole packets of {mtu} bytes"),
            note=f"the path to {nickname} is narrow: large packets are fragmented or refused",
        )
    else:
        limit = f"has an MTU of {path_mtu}" if isinstance(path_mtu, int) else "drops large packets"
        finding = warning(
            "connections.mtu",
            f"{label}: the path {limit}, but containers use an MTU of {mtu}",
            why="large packets are fragmented or lost",
            fix=advise_on_mtu(path_mtu, router),
        )
        yield PathFinding(finding, "the path's MTU is too low")


def _assess_overlay(label: str, connection: LocalConnection, router: Router) -> PathFinding:
    attributes = connection["Attrs"] or {}
    overlay = attributes.get("name")
    mtu = attributes.get("mtu")
    if overlay is None:
        port = router["Port"]
        fix = advise_on_ports(port, connection.get("UdpSource", ""))
        finding = failure(_STATE, f"{label}: connected, but no overlay works", why=CUT_OFF, fix=fix)
        return PathFinding(finding, f"UDP {port} and {port + 1} are blocked")
    if nat := explain_sleeve(router, connection):
        return PathFinding(note("connections.nat", f"{label}: {nat.note}", fix=nat.fix), nat.reason, nat.note)
    remark = "" if "path_mtu" in attributes else explain_missing_wireguard(router, connection)
    if slowdown := find_slowdown(connection):
        return _explain_slowdown(label, connection, slowdown, router)._replace(note=remark)
    if overlay in KERNEL_OVERLAYS:
        return PathFinding(ok(_STATE, f"{label}: {overlay}, in the kernel, MTU {mtu}"), note=remark)
    cause = f" ({fallback['Reason']})" if (fallback := find_fallback(connection)) else ""
    return PathFinding(ok(_STATE, f"{label}: {overlay}, MTU {mtu}{cause}"), note=remark)


def _explain_slowdown(
    label: str, connection: LocalConnection, slowdown: OverlayFallback, router: Router
) -> PathFinding:
    """Explain why a connection does not use the kernel's overlay."""
    reason = slowdown["Reason"]
    fix = advise_on_slowdown(slowdown, router)
    mismatch = find_mismatch(connection, router)
    where = ""
    match slowdown["Code"]:
        case FallbackCode.NO_HEARTBEATS if "Port" in slowdown:
            reason = f"UDP {slowdown['Port']} is blocked"
        case FallbackCode.NO_WIREGUARD:
            reason = f"{router['NickName']} has no WireGuard"
            where = " on this host"
        case FallbackCode.BLACK_HOLE if kept := find_larger_containers(router.get("Mtu")):
            reason = "large packets need sleeve"
            fix = kept.fix
        case FallbackCode.BLACK_HOLE if mismatch:
            fix = advise_on_mismatch(router["Mtu"], mismatch)
    overlay = (connection["Attrs"] or {})["name"]
    if mismatch:  # that has a warning of its own
        message = f"{label}: {overlay}, because the two hosts have different MTUs"
        return PathFinding(note(_STATE, message, fix=fix), reason)
    message = (
        f"{label}: using {overlay} because {slowdown['Overlay']} does not work{where}: {slowdown['Reason']}"
    )
    why = "this is slower and uses more CPU"
    return PathFinding(warning("connections.overlay", message, why=why, fix=fix), reason)


def find_mismatch(connection: LocalConnection, router: Router) -> PeerMtu | None:
    """Return the peer if it has another MTU, and the connection has left the kernel for lost packets."""
    peer = connection.get("Peer")
    fallback = connection.get("Fallback")
    if not (peer and fallback and "Mtu" in router) or fallback["Code"] != FallbackCode.BLACK_HOLE:
        return None
    return next((other for other in router["Mtu"]["Mismatches"] if other["Name"] == peer["Name"]), None)
