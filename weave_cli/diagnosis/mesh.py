"""Whether the connections to other hosts are established and use the fast overlay. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.host_port import host_of
from weave_cli.diagnosis.advice import NO_ADDRESS_FAMILY, explain_failure
from weave_cli.diagnosis.connections import (
    find_failure,
    find_live_connections,
    find_peer,
    is_self,
    uses_wireguard,
)
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.host_states import CONNECT_S, Host, HostCondition
from weave_cli.diagnosis.lower_mtu import list_black_holes
from weave_cli.diagnosis.moved_hosts import check_moved_hosts
from weave_cli.diagnosis.mtu import check_agreement
from weave_cli.diagnosis.outages import check_outages
from weave_cli.diagnosis.paths import CUT_OFF, assess_path, find_mismatch
from weave_cli.diagnosis.services import describe_losses
from weave_cli.diagnosis.shortcut import check_shortcut
from weave_cli.router_api.report.mesh import LocalConnection, Router
from weave_cli.router_api.report.reports import Report

LOST_SERVICES: Final = "connections.services"


def check_mesh(report: Report, hosts: Sequence[Host]) -> Iterator[Finding]:
    router = report["Router"]
    yield from check_connections(router, report.get("OnlyNetworks", ()))
    yield from check_absent_hosts(hosts)
    yield from check_lost_services(report, hosts)
    yield from check_moved_hosts(router, hosts)
    yield from check_relayed_hosts(router, hosts)
    yield from check_outages(router)
    if shortcut := router.get("Shortcut"):
        yield from check_shortcut(shortcut)


def check_connections(router: Router, listed: Sequence[str] = ()) -> Iterator[Finding]:
    """Check the router's connections to other hosts. `listed` is the list of `--only-networks`."""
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
            yield from (path.finding for path in assess_path(connection, router))
        elif connection["State"] == "pending":
            label = _find_nickname(connection) or connection["Address"]
            yield note("connections.state", f"the connection to {label} is being established")
        else:
            yield _explain_target(connection, router, listed)
    yield from _check_old_password(router)
    if agreed := router.get("Mtu"):
        slowed = {peer["Name"] for each in connections if (peer := find_mismatch(each, router))}
        can_fragment = uses_wireguard(router) and not list_black_holes(router)
        yield from check_agreement(agreed, router["Name"], slowed, can_fragment=can_fragment)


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


def check_relayed_hosts(router: Router, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Explain the hosts without a direct connection, and those whose relay is blocked."""
    neighbours = find_live_connections(router)
    for host in hosts:
        if host.is_relay_blocked:
            yield warning("connections.relay", f"{host.label}: {host.reason}", why=CUT_OFF, fix=host.fix)
        elif host.key in neighbours:
            continue
        elif host.note:
            why = "this works, but is slower and depends on the relay"
            yield note("connections.nat", host.note, why=why, fix=host.fix)
        elif host.has_problem and host.is_in_mesh and not (host.is_silent or host.is_dialled):
            yield note("connections.relay", f"{host.label}: {host.reason}", fix=host.fix)


def check_absent_hosts(hosts: Sequence[Host]) -> Iterator[Finding]:
    """Report missing hosts, except those that this host dials, which `check_connections` covers."""
    for host in hosts:
        is_absent = not host.is_in_mesh or host.is_silent
        has_more_advice = host.may_have_moved or (host.owned and host.state is HostCondition.GONE)
        if is_absent and (not host.is_dialled or has_more_advice):
            yield _explain_absence(host)


def check_lost_services(report: Report, hosts: Sequence[Host]) -> Iterator[Finding]:
    for loss in describe_losses(report, hosts):
        fix = advise("reconnect that host, or move its services; 'weave status services' lists them")
        yield warning(LOST_SERVICES, loss, why="no reachable host runs these services", fix=fix)


def _explain_absence(host: Host) -> Finding:
    code = "connections.absent"
    since = "" if host.seconds is None else f" for {describe_duration(host.seconds)}"
    message = f"{host.label} has not been connected{since}: {host.reason}"
    if host.state is HostCondition.GONE:
        return warning(code, message, why=f"its {host.owned} addresses cannot be used", fix=host.fix)
    if host.state is HostCondition.REFUSED:
        # Any client can try a wrong password, so this is a failure only for a host that was in the mesh.
        return (failure if host.owned or host.is_silent else warning)(
            code, message, why=CUT_OFF, fix=host.fix
        )
    if host.is_silent:
        return failure(code, f"{host.label} has not responded{since}", why=CUT_OFF, fix=host.fix)
    return note(code, message)
