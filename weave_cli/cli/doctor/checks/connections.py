"""Checks that connections to other hosts are established, use the fast overlay, and have a sufficient MTU."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.host_port import host_of
from weave_cli.cli.doctor.checks.moved_hosts import check_moved_hosts
from weave_cli.cli.doctor.checks.mtu import check_agreement, explain_smaller
from weave_cli.cli.doctor.checks.outages import check_outages
from weave_cli.cli.doctor.checks.shortcut import check_shortcut
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.advice import (
    NO_ADDRESS_FAMILY,
    advise_on_mtu,
    advise_on_ports,
    advise_on_slowdown,
    explain_failure,
)
from weave_cli.diagnosis.connections import (
    find_failure,
    find_fallback,
    find_live_connections,
    find_peer,
    find_slowdown,
    is_self,
)
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.host_states import CONNECT_S, Host, HostCondition, list_hosts
from weave_cli.diagnosis.lower_mtu import list_black_holes
from weave_cli.diagnosis.mtu import is_at_minimum
from weave_cli.diagnosis.services import describe_losses
from weave_cli.diagnosis.slow_paths import explain_sleeve
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.netlink.routes import read_underlay_mtu
from weave_cli.local.smaller_mtus import find_smaller_mtus
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD, WIREGUARD_OVERHEAD
from weave_cli.router_api.report.mesh import KERNEL_OVERLAYS, FallbackCode, LocalConnection, Router
from weave_cli.router_api.report.reports import Report

_CUT_OFF: Final = "containers on the two hosts cannot reach each other"


def check_mesh(context: CheckContext) -> Iterator[Finding]:
    if context.report is not None:
        mtu = read_network_mtu(bridge.mtu) if (bridge := read_bridge()) else None
        listed = context.report.get("OnlyNetworks", ())
        yield from check_connections(
            context.report["Router"], listed, mtu=mtu, underlay_mtu=read_underlay_mtu()
        )
        yield from check_absent_hosts(context.report)
        yield from check_lost_services(context.report)
        yield from check_moved_hosts(context.report)
        yield from check_relayed_hosts(context.report)
        yield from check_outages(context.report["Router"])
        if shortcut := context.report["Router"].get("Shortcut"):
            yield from check_shortcut(shortcut)
        if context.client is not None:
            for smaller in find_smaller_mtus(context.client):
                yield explain_smaller(context.client, smaller)


def check_connections(
    router: Router, listed: Sequence[str] = (), *, mtu: int | None, underlay_mtu: int
) -> Iterator[Finding]:
    """Check the router's connections to other hosts.

    `listed` is the list of `--only-networks`. `mtu` is that of the bridge and containers, `underlay_mtu` that
    of the device to other hosts.
    """
    connections = router["Connections"]
    if all(map(is_self, connections)):
        yield note(
            "connections.any",
            "this host has no connections and no peers to connect to",
            fix=advise(f"to add a host, run 'weave {'invite' if router['Encryption'] else 'connect HOST'}'"),
        )
    silent = {peer["Name"] for peer in router.get("SilentPeers", ())}
    for connection in connections:
        peer = find_peer(connection)
        if peer and peer["Name"] in silent:
            continue  # see check_absent_hosts
        if is_self(connection):
            yield ok("connections.state", f"{connection['Address']} is this host")
        elif connection.get("HasLeft"):
            yield _explain_departure(connection["Address"], router)
        elif connection.get("UsesOtherFamily"):
            message = f"{connection['Address']} does not respond, but its host is connected"
            yield note("connections.state", message, why="the connection uses the other IP family")
        elif connection["State"] == "established" or _is_cut_off(connection, router):
            yield from _check_established(connection, router)
        elif connection["State"] == "pending":
            label = _find_nickname(connection) or connection["Address"]
            yield note("connections.state", f"the connection to {label} is being established")
        else:
            yield _explain_target(connection, router, listed)
    yield from _check_old_password(router)
    has_wireguard = any((connection["Attrs"] or {}).get("name") == "wireguard" for connection in connections)
    if agreed := router.get("Mtu"):
        slowed = {each["Peer"]["Name"] for each in connections if _is_slowed_by_mismatch(each, router)}
        yield from check_agreement(
            agreed, slowed, can_fragment=has_wireguard and not list_black_holes(router)
        )
    if mtu is not None:
        has_ipv6 = any(
            connection["Address"].startswith("[") and connection["Attrs"] for connection in connections
        )
        overhead = VXLAN_OVERHEAD
        if has_wireguard:
            overhead += WIREGUARD_OVERHEAD
        if has_ipv6:
            overhead += IPV6_OVERHEAD
        yield _check_own_mtu(mtu, underlay_mtu, overhead, router)


def _check_old_password(router: Router) -> Iterator[Finding]:
    """Report who still uses the old password, on hosts that accept two."""
    users = router.get("OldPasswordUsers")
    if users:
        yield note(
            "connections.password",
            f"{', '.join(user['NickName'] for user in users)}: connected with the old password",
            fix=advise("on those hosts: weave relaunch --password-file NEW --password-file OLD"),
        )
    elif users is not None:
        yield note(
            "connections.password",
            "the old password is accepted, but no connected host uses it any more",
            fix=decide("This locks out hosts that lack the new one", "weave relaunch --password-file NEW"),
        )


def _find_nickname(connection: LocalConnection) -> str:
    peer = find_peer(connection)
    return peer["NickName"] if peer else ""


def _is_cut_off(connection: LocalConnection, router: Router) -> bool:
    """Whether a pending connection should have an overlay by now, and no other host relays instead."""
    peer = find_peer(connection)
    if connection["State"] != "pending" or peer is None or connection.get("Seconds", 0) < CONNECT_S:
        return False
    return not any(route["Dest"] == peer["Name"] != route["Via"] for route in router["UnicastRoutes"])


def _is_slowed_by_mismatch(connection: LocalConnection, router: Router) -> bool:
    peer = connection.get("Peer")
    fallback = connection.get("Fallback")
    if peer is None or fallback is None or "Mtu" not in router:
        return False
    has_other_mtu = any(other["Name"] == peer["Name"] for other in router["Mtu"]["Mismatches"])
    return has_other_mtu and fallback["Code"] == FallbackCode.BLACK_HOLE


def _check_established(connection: LocalConnection, router: Router) -> Iterator[Finding]:
    attributes = connection["Attrs"] or {}
    overlay = attributes.get("name")
    mtu = attributes.get("mtu")
    peer = f"{_find_nickname(connection)} ({connection['Address']})"
    fallback = find_fallback(connection)
    slowdown = find_slowdown(connection)
    if overlay in KERNEL_OVERLAYS:
        yield ok("connections.state", f"{peer}: {overlay}, in the kernel, MTU {mtu}")
    elif overlay is None:
        yield failure(
            "connections.state",
            f"{peer}: connected, but no overlay works",
            why=_CUT_OFF,
            fix=advise_on_ports(router["Port"], connection.get("UdpSource", "")),
        )
    elif slowdown is None:
        reason = f" ({fallback['Reason']})" if fallback else ""
        yield ok("connections.state", f"{peer}: {overlay}, MTU {mtu}{reason}")
    elif _is_slowed_by_mismatch(connection, router):
        yield note("connections.state", f"{peer}: {overlay}, because the two hosts have different MTUs")
    elif nat := explain_sleeve(router, connection):
        yield note("connections.nat", f"{peer}: {nat.note}", fix=nat.fix)
    else:
        where = " on this host" if slowdown["Code"] == FallbackCode.NO_WIREGUARD else ""
        yield warning(
            "connections.overlay",
            f"{peer}: using {overlay} because {slowdown['Overlay']} does not work{where}:"
            f" {slowdown['Reason']}",
            why="this is slower and uses more CPU",
            fix=advise_on_slowdown(slowdown, router),
        )
    path_mtu = attributes.get("path_mtu")
    if path_mtu is not None and is_at_minimum(router.get("Mtu")):
        yield note("connections.mtu", f"{peer}: the path is too narrow for whole packets of {mtu} bytes")
    elif path_mtu is not None:
        limit = f"has an MTU of {path_mtu}" if isinstance(path_mtu, int) else "drops large packets"
        yield warning(
            "connections.mtu",
            f"{peer}: the path {limit}, but containers use an MTU of {mtu}",
            why="large packets are fragmented or lost",
            fix=advise_on_mtu(path_mtu, router),
        )


def _explain_departure(address: str, router: Router) -> Finding:
    is_target = not {address, host_of(address)}.isdisjoint(router["Targets"] or ())
    return note(
        "connections.left",
        f"{address} has left the mesh, and stays a target in case it is launched again",
        fix=decide("This host then no longer dials it", f"weave forget {quote_argument(address)}")
        if is_target
        else paste(Safe.STATUS, "targets") + advise("then run 'weave forget' with its name"),
    )


def _explain_target(connection: LocalConnection, router: Router, listed: Sequence[str]) -> Finding:
    address = connection["Address"]
    state = connection["State"]
    error = find_failure(connection)
    message = f"{address}: {state}" + (f": {error}" if error.message else "")
    if advice := explain_failure(error, address, router, listed):
        verdict = warning if error.code in NO_ADDRESS_FAMILY else failure
        return verdict("connections.state", message, why=advice.meaning, fix=advice.fix)
    if state in ("connecting", "waiting"):
        return note("connections.state", message)
    return failure(
        "connections.state",
        message,
        why="that host is not connected",
        fix=paste(Safe.ROUTER_LOG) + advise("on both hosts"),
    )


def _check_own_mtu(mtu: int, underlay_mtu: int, overhead: int, router: Router) -> Finding:
    needed = mtu + overhead
    if needed <= underlay_mtu:
        return ok("connections.own-mtu", f"container MTU {mtu}, host network MTU {underlay_mtu}")
    if is_at_minimum(router.get("Mtu")):
        return note(
            "connections.own-mtu", f"the host's network is too narrow for whole packets of {mtu} bytes"
        )
    return warning(
        "connections.own-mtu",
        f"an MTU of {mtu} needs packets of {needed} bytes between hosts, but the network device allows"
        f" {underlay_mtu}",
        why="large packets are fragmented or lost",
        fix=advise_on_mtu(underlay_mtu - overhead, router),
    )


def check_relayed_hosts(report: Report) -> Iterator[Finding]:
    """Explain the hosts that NAT keeps from connecting directly, and those whose relay is blocked."""
    neighbours = find_live_connections(report["Router"])
    for host in list_hosts(report):
        if host.is_relay_blocked:
            yield warning("connections.relay", f"{host.label}: {host.reason}", why=_CUT_OFF, fix=host.fix)
        elif host.note and host.key not in neighbours:
            why = "this works, but is slower and depends on the relay"
            yield note("connections.nat", host.note, why=why, fix=host.fix)


def check_absent_hosts(report: Report) -> Iterator[Finding]:
    """Report missing hosts, except those that this host dials, which `check_connections` covers."""
    for host in list_hosts(report):
        is_absent = not host.is_in_mesh or host.is_silent
        has_more_advice = host.may_have_moved or (host.owned and host.state is HostCondition.GONE)
        if is_absent and (not host.is_dialled or has_more_advice):
            yield _explain_absence(host)


def check_lost_services(report: Report) -> Iterator[Finding]:
    for loss in describe_losses(report, list_hosts(report)):
        fix = advise("reconnect that host, or move its services; 'weave status services' lists them")
        yield warning("connections.services", loss, why="no reachable host runs these services", fix=fix)


def _explain_absence(host: Host) -> Finding:
    code = "connections.absent"
    since = "" if host.seconds is None else f" for {describe_duration(host.seconds)}"
    message = f"{host.label} has not been connected{since}: {host.reason}"
    if host.state is HostCondition.GONE:
        return warning(code, message, why=f"its {host.owned} addresses cannot be used", fix=host.fix)
    if host.state is HostCondition.REFUSED:
        # Any client can try a wrong password, so this is a failure only for a host that was in the mesh.
        return (failure if host.owned or host.is_silent else warning)(
            code, message, why=_CUT_OFF, fix=host.fix
        )
    if host.is_silent:
        return failure(code, f"{host.label} has not responded{since}", why=_CUT_OFF, fix=host.fix)
    return note(code, message)
