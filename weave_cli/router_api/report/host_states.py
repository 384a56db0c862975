"""The state of each host as this one sees it, from the router's report.

`weave status`, the topology, `weave doctor`, the metrics and the web page all show these.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from weave_cli.base.escaping import quote_argument
from weave_cli.net.addresses import split_host_port
from weave_cli.router_api.report.clock_skew import explain_skew
from weave_cli.router_api.report.connection_advice import (
    advise_on_mtu,
    advise_on_ports,
    advise_on_slowdown,
    explain_error,
    find_error,
    find_slowdown,
    is_incompatibility,
)
from weave_cli.router_api.report.report_states import (
    RingState,
    describe_conflict,
    find_live_connections,
    find_ring_state,
    identify_owner,
    is_ourself,
    list_owners,
)
from weave_cli.router_api.report.reports import ROUND_TRIP, LocalConnection, Report, Router
from weave_cli.router_api.report.storage import describe_storage

#: Seconds after which a host is called gone. Before that it may be restarting, or away for maintenance, and
#: taking over its addresses would give them out twice.
GONE_AFTER_S: Final = 24 * 3600
#: For so many seconds a host without a router is said to restart: `weave launch` after `weave stop`, or a
#: reboot.
_RESTART_S: Final = 180
#: For so many seconds a new connection need not work yet.
_CONNECT_S: Final = 10


class HostState(StrEnum):
    """The most urgent first."""

    NOT_RESPONDING = "not responding"
    REFUSED = "refused"
    """Its router runs, but the two do not accept each other."""
    GONE = "gone"
    SLOW = "slow"
    CONNECTING = "connecting"
    OK = "ok"


NO_RESPONSE: Final = "no response"
_NO_ROUTER: Final = "no router runs there"
#: Part of the error of a connection, on either side -> the reason in a few words; the first match counts.
_REFUSALS: Final = (
    ("it was launched without password", "it has no password, but this host has one"),
    ("it was launched with a password", "it has a password, but this host has none"),
    ("both launched with a password, or both without", "only one of the two hosts has a password"),
    ("decrypt|our password", "it has another password"),
    ("names? collision|same peer name|is a copy of", "two hosts have the same peer name"),
    ("IP range I own|which I think I own|where addresses are in use", "both hosts claim the same addresses"),
    ("Incompatible IP allocation range", "it has another --ipalloc-range"),
    ("seeded by different", "it belongs to another mesh"),
)
_NO_FAMILY: Final = re.compile("this host has no IPv[46]")
_FAILURES: Final = (
    ("no working forwarders", "no UDP packets get through"),
    ("refused", _NO_ROUTER),
    ("no route|unreachable", "there is no route to it"),
    ("timed? ?out|timeout", NO_RESPONSE),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """key: its peer name; label: its nickname. For a host that never connected, both are its address."""

    key: str
    label: str
    address: str = ""
    """Its IP address, if known."""
    state: HostState = HostState.OK
    reason: str = ""
    fix: str = ""
    seconds: int | None = None
    """For how long it has been in this state."""
    path: str = ""
    """The overlay that carries frames to it, or `via HOST`."""
    round_trip_ms: float | None = None
    owned: int = 0
    """Number of its addresses."""
    is_in_mesh: bool = False
    is_dialled: bool = False
    """This host tries to connect to it."""
    may_run: bool = False
    """A refusal explains its absence, so its addresses must not be taken over."""

    @property
    def has_problem(self) -> bool:
        return self.state not in (HostState.OK, HostState.CONNECTING)


@dataclass(slots=True, kw_only=True)
class _Evidence:
    """What the parts of a report say of one host."""

    host: Host
    connection: LocalConnection | None = None
    target: LocalConnection | None = None
    relay: str = ""
    argument: str = ""
    """What `weave rmpeer` is given for it."""
    refusal: str = ""
    silent_s: int | None = None
    absent_s: int | None = None


def list_hosts(report: Report) -> list[Host]:
    """All other hosts that are connected or should be, each once, problems first."""
    router = report["Router"]
    found = _list_peers(report)
    _add_addresses(router, found)
    hosts = [_assess(host, router) for host in found]
    refusing = next((host for host in hosts if host.state is HostState.REFUSED and host.owned), None)
    if refusing and len(router["Peers"]) <= 1:
        hosts = [_assess_behind(host, refusing) for host in hosts]
    return sorted(hosts, key=lambda host: (list(HostState).index(host.state), natural(host.label), host.key))


def list_local_problems(report: Report) -> Iterator[str]:
    """What is wrong beside connections."""
    yield from map(describe_conflict, report["Router"].get("NameConflicts", ()))
    if "Storage" in report:
        yield describe_storage(report["Storage"])
    if (ipam := report.get("IPAM")) is None:
        return
    if "Refusal" in ipam:
        yield f"containers get no addresses: {ipam['Refusal']}"
    elif find_ring_state(ipam) is RingState.UNREACHABLE:
        yield "containers get no addresses: all belong to hosts that are not connected"
    elif ipam["PendingAllocates"]:
        yield "containers are waiting for addresses"


def summarize(hosts: Sequence[Host], local_problems: Sequence[str]) -> tuple[bool, str]:
    """Whether all is well, and of how many hosts that is said; this one counts, too."""
    troubled = sum(host.has_problem for host in hosts) + bool(local_problems)
    if not hosts:
        return not troubled, "this host is the only one"
    total = f"{len(hosts) + 1} hosts"
    if troubled:
        return False, f"{troubled} of {total}"
    connecting = sum(host.state is HostState.CONNECTING for host in hosts)
    return True, f"{total}, {connecting} still connecting" if connecting else total


def natural(text: str) -> list[tuple[bool, int, str]]:
    """Sort key that puts host2 before host10."""
    parts = re.findall(r"[0-9]{1,9}|[^0-9]+|[0-9]", text)
    return [(not part.isdigit(), int(part) if part.isdigit() else 0, part) for part in parts]


def _list_peers(report: Report) -> list[_Evidence]:
    """Hosts whose peer names we know."""
    router = report["Router"]
    members = {peer["Name"]: peer["NickName"] for peer in router["Peers"]}
    owners = {
        one.name: one for one in (list_owners(report["IPAM"], router["Name"]) if "IPAM" in report else ())
    }
    silent = {one["Name"]: one for one in router.get("SilentPeers", ())}
    absent = {one["Name"]: one for one in router.get("UnreachablePeers", ())}
    live = find_live_connections(router)
    hops = {route["Dest"]: route["Via"] for route in router["UnicastRoutes"]}
    addresses = {one["Name"]: one["Address"] for peer in router["Peers"] for one in peer["Connections"] or ()}
    addresses |= {name: one["Address"] for name, one in live.items()}
    found = []
    for name in sorted({*members, *owners, *silent} - {router["Name"]}):
        owner, known = owners.get(name), silent.get(name) or absent.get(name)
        host = Host(
            key=name,
            label=members.get(name)
            or (owner.nickname if owner else "")
            or (known["NickName"] if known else "")
            or name,
            address=known["Address"] if known else _ip_of(addresses.get(name, "")),
            owned=owner.size if owner else 0,
            is_in_mesh=name in members,
        )
        found.append(
            _Evidence(
                host=host,
                connection=live.get(name),
                relay=members.get(hops[name], "") if hops.get(name, name) != name else "",
                argument=identify_owner(owner, owners.values()) if owner else name,
                refusal=absent[name]["Refusal"] if name in absent else "",
                silent_s=silent[name]["Seconds"] if name in silent else None,
                absent_s=absent[name]["Seconds"] if name in absent else None,
            )
        )
    return found


def _add_addresses(router: Router, found: list[_Evidence]) -> None:
    """Match addresses that we dial or refuse with those hosts; the others are hosts of their own."""
    refusals = {one["Address"]: one for one in router.get("RefusedHosts", ())}
    by_name = {one.host.key: one for one in found}
    # Others may know a host by further addresses, as by one of each family.
    links = {
        (link["Address"], link["Name"]) for peer in router["Peers"] for link in peer["Connections"] or ()
    }
    by_ip = {_ip_of(address): by_name[name] for address, name in sorted(links) if name in by_name}
    by_ip |= {one.host.address: one for one in sorted(found, key=lambda one: not one.host.is_in_mesh)}

    def find(ip: str, label: str, *, is_refused: bool) -> _Evidence:
        one = by_ip.get(ip)
        # A new connection clears the refusal of its address. Both at once are two hosts behind one NAT.
        if one is None or (is_refused and one.connection is not None):
            one = by_ip[ip] = _Evidence(host=Host(key=label, label=label, address=ip))
            found.append(one)
        return one

    for target in router["Connections"]:
        if target["State"] not in ("established", "pending") and not is_ourself(target["Info"]):
            ip = _ip_of(target["Address"])
            error = target["Info"]
            is_refused = ip in refusals and bool(_shorten(error, _REFUSALS) or is_incompatibility(error))
            one = find(ip, target["Address"], is_refused=is_refused)
            if one.target is None or not _NO_FAMILY.search(target["Info"]):
                one.target = target
    for ip, refused in refusals.items():
        one = find(ip, ip, is_refused=True)
        one.refusal = refused["Refusal"]
        if one.absent_s is None:
            one.absent_s = refused["Seconds"]


def _assess(one: _Evidence, router: Router) -> Host:
    host, port = replace(one.host, is_dialled=one.target is not None), router["Port"]
    if not host.is_in_mesh or one.silent_s is not None:
        return _assess_absent(host, one, router)
    if one.connection is not None and (one.connection["State"] == "established" or not one.relay):
        return _assess_connected(host, one.connection, port)
    attempt = one.connection or one.target
    seconds = attempt.get("Seconds") if attempt else None
    host = replace(host, path=f"via {one.relay}" if one.relay else "", seconds=seconds)
    if seconds is not None and seconds < _CONNECT_S:
        return replace(host, state=HostState.CONNECTING)
    if attempt and one.relay and (lacking := _NO_FAMILY.search(attempt["Info"])):
        fix = "give one of the two hosts an address of the other family"
        return replace(host, state=HostState.SLOW, reason=f"no direct connection: {lacking[0]}", fix=fix)
    fix = f"open TCP port {port}, and {advise_on_ports(port)}"
    return replace(
        host,
        state=HostState.SLOW if one.relay else HostState.NOT_RESPONDING,
        reason="no direct connection",
        fix=fix if attempt else f"weave connect {quote_argument(host.address)}",
    )


def _assess_connected(host: Host, connection: LocalConnection, port: int) -> Host:
    attributes = connection["Attrs"] or {}
    host = replace(host, seconds=connection.get("Seconds"))
    if "name" not in attributes:
        if (host.seconds or 0) < _CONNECT_S:
            return replace(host, state=HostState.CONNECTING)
        reason = f"UDP {port} and {port + 1} are blocked"
        return replace(host, state=HostState.NOT_RESPONDING, reason=reason, fix=advise_on_ports(port))
    trip_us = attributes.get(ROUND_TRIP)
    trip_ms = trip_us / 1000 if isinstance(trip_us, int) else None
    host = replace(host, path=str(attributes["name"]), round_trip_ms=trip_ms)
    if slowdown := find_slowdown(connection):
        blocked = re.search(r"heartbeats \w+ UDP port (\d+)", slowdown)
        reason = f"UDP {blocked[1]} is blocked" if blocked else slowdown
        return replace(host, state=HostState.SLOW, reason=reason, fix=advise_on_slowdown(slowdown, port + 1))
    if "path_mtu" in attributes:
        fix = advise_on_mtu(attributes["path_mtu"])
        return replace(host, state=HostState.SLOW, reason="the path's MTU is too low", fix=fix)
    return host


def _assess_absent(host: Host, one: _Evidence, router: Router) -> Host:
    error = one.refusal or (find_error(one.target) if one.target else "")
    known_s = [each for each in (one.silent_s, one.absent_s) if each is not None]
    seconds = max(known_s, default=one.target.get("Seconds") if one.target else None)
    state, reason = HostState.NOT_RESPONDING, _shorten(error, _FAILURES)
    advice = explain_error(error, one.target["Address"] if one.target else host.address, router)
    fix = advice[1] if advice else "check its power and network, then run 'weave doctor' there"
    skew = explain_skew(error, router)
    if refusal := (skew[0] if skew else _shorten(error, _REFUSALS) or one.refusal):
        # Never gone: it runs, and its containers use its addresses.
        return replace(host, state=HostState.REFUSED, reason=refusal, fix=fix, seconds=seconds, may_run=True)
    if one.silent_s is not None and reason != _NO_ROUTER:
        reason, fix = NO_RESPONSE, "check its power, and the network between the two hosts"
    elif one.absent_s is not None and one.absent_s < _RESTART_S and reason in ("", _NO_ROUTER):
        reason, fix = "restarting or stopped", "wait, or run 'weave launch' there"
    elif host.owned:
        reason = reason or ("not connected" if one.absent_s is None else "it does not try to connect")
    elif not error and (seconds or 0) < _CONNECT_S:
        return replace(host, state=HostState.CONNECTING, seconds=seconds)
    if (seconds or 0) >= GONE_AFTER_S:
        state = HostState.GONE
        if host.owned:
            fix = f"start it; or, if it never comes back, on one host only: weave rmpeer {one.argument}"
    return replace(host, state=state, reason=reason or error or NO_RESPONSE, fix=fix, seconds=seconds)


def _assess_behind(host: Host, refusing: Host) -> Host:
    """This host is shut out of its mesh, so it knows nothing of the hosts that it used to discover."""
    if host.is_dialled or host.state is HostState.REFUSED or host.reason == NO_RESPONSE:
        return host
    return replace(
        host,
        state=HostState.NOT_RESPONDING,
        reason=f"unknown while {refusing.label} is refused",
        fix="fix the refused connection first",
        may_run=True,
    )


def _shorten(error: str, table: tuple[tuple[str, str], ...]) -> str:
    return next((short for pattern, short in table if re.search(pattern, error, re.IGNORECASE)), "")


def _ip_of(address: str) -> str:
    return split_host_port(address)[0]
