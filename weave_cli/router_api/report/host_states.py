"""Derives the state of each host from the router's report.

`weave status`, the topology, `weave doctor`, the metrics and the web page all show these states.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from weave_cli.base.connection_failures import INCOMPATIBILITIES, Failure, FailureCode
from weave_cli.base.escaping import quote_argument
from weave_cli.base.host_port import host_of
from weave_cli.router_api.report.address_conflicts import (
    describe_duplicate_with_fix,
    describe_overlap_with_fix,
)
from weave_cli.router_api.report.advice import (
    ADD_ADDRESS_FAMILY,
    NO_ADDRESS_FAMILY,
    advise_on_mtu,
    advise_on_ports,
    advise_on_slowdown,
    explain_failure,
)
from weave_cli.router_api.report.connections import (
    NO_FAILURE,
    find_failure,
    find_live_connections,
    find_refusal,
    find_slowdown,
    is_needed,
)
from weave_cli.router_api.report.listen_address import describe_missing_address
from weave_cli.router_api.report.mtu import find_larger_containers, is_at_minimum
from weave_cli.router_api.report.report_states import (
    REVOKED,
    RingState,
    describe_conflict,
    describe_pause,
    describe_removal,
    describe_storage,
    find_lease,
    find_ring_state,
    format_removal,
    list_owners,
)
from weave_cli.router_api.report.reports import (
    ROUND_TRIP,
    FallbackCode,
    Lease,
    LocalConnection,
    Report,
    Router,
)
from weave_cli.router_api.report.slow_paths import (
    explain_missing_wireguard,
    explain_relay,
    explain_sleeve,
    find_nat,
)

#: After this time a host counts as gone. Until then it may be restarting or under maintenance, and taking
#: over its addresses would allocate them twice.
GONE_AFTER_S: Final = 24 * 3600
#: For this long, a host without a router counts as restarting (`weave stop` and `weave launch`, or a reboot).
_RESTART_S: Final = 180
#: Grace period for a new connection.
CONNECT_S: Final = 10
_MAX_DUPLICATES: Final = 10
_MAX_NOTES: Final = 4


class HostState(StrEnum):
    """The state of another host, ordered by urgency."""

    NOT_RESPONDING = "not responding"
    REFUSED = "refused"
    """Its router is running, but the two routers reject each other."""
    GONE = "gone"
    SLOW = "slow"
    CONNECTING = "connecting"
    OK = "ok"


NO_RESPONSE: Final = "no response"
_NO_ROUTER: Final = "no router runs there"
#: Short reasons for failures which show that the other router is running.
_REFUSALS: Final = {
    FailureCode.PEER_HAS_NO_PASSWORD: "it has no password, but this host has one",
    FailureCode.PEER_REQUIRES_PASSWORD: "it has a password, but this host has none",
    FailureCode.SUSPECTED_MISSING_PASSWORD: "only one of the two hosts has a password",
    FailureCode.WRONG_PASSWORD: "it has another password",
    FailureCode.SUSPECTED_WRONG_PASSWORD: "it has another password",
    FailureCode.DECRYPTION_FAILED: "it has another password",
    FailureCode.NOT_ADMITTED: "this host was revoked, or needs an invitation",
    FailureCode.PEER_NOT_ADMITTED: "it was revoked, or needs an invitation",
    FailureCode.NAME_CONFLICT: "two hosts have the same peer name",
    FailureCode.ADDRESS_CONFLICT: "both hosts claim the same addresses",
    FailureCode.PEER_MUST_REJOIN: "its addresses were taken over",
    FailureCode.RANGE_MISMATCH: "it has another --ipalloc-range",
    FailureCode.SEED_MISMATCH: "it belongs to another mesh",
}
#: Short reasons for other failures.
_FAILURES: Final = {
    FailureCode.NO_OVERLAY: "no UDP packets get through",
    FailureCode.CONNECTION_REFUSED: _NO_ROUTER,
    FailureCode.UNREACHABLE: "there is no route to it",
    FailureCode.DIAL_TIMEOUT: NO_RESPONSE,
    FailureCode.TIMEOUT: NO_RESPONSE,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A host of the mesh, with its state and any fix.

    `key` is the peer name and `label` the nickname; both are the address if it never connected.
    """

    key: str
    label: str
    address: str = ""
    """Its IP address, if known."""
    state: HostState = HostState.OK
    reason: str = ""
    fix: str = ""
    note: str = ""
    """Why its path is slower although nothing is broken. Names the host that is the cause."""
    seconds: int | None = None
    """How long it has been in this state."""
    path: str = ""
    """The overlay that carries frames to it, or `via HOST`."""
    round_trip_ms: float | None = None
    owned: int = 0
    """The number of addresses that it owns."""
    is_in_mesh: bool = False
    is_dialled: bool = False
    """Whether this router tries to connect to the host."""
    may_run: bool = False
    """Whether a refusal explains the host's absence, so that its addresses must not be taken over."""

    @property
    def has_problem(self) -> bool:
        return self.state not in (HostState.OK, HostState.CONNECTING)

    @property
    def needs_attention(self) -> bool:
        return self.has_problem and not self.note

    @property
    def is_silent(self) -> bool:
        return self.reason == NO_RESPONSE


@dataclass(slots=True, kw_only=True)
class _Evidence:
    """What the sections of a report say about one host."""

    host: Host
    connection: LocalConnection | None = None
    target: LocalConnection | None = None
    relay: str = ""
    removal: str = ""
    """The command that removes the host; empty unless it owns addresses."""
    refusal: Failure = NO_FAILURE
    silent_s: int | None = None
    absent_s: int | None = None
    lease: Lease | None = None


def list_hosts(report: Report) -> list[Host]:
    """List all other hosts that are or should be connected, problems first."""
    router = report["Router"]
    entries = _list_peers(report)
    _add_addresses(router, entries)
    hosts = [_assess(host, router) for host in entries]
    refusing = next((host for host in hosts if host.state is HostState.REFUSED and host.owned), None)
    if refusing and len(router["Peers"]) <= 1:
        hosts = [_assess_while_rejected(host, refusing) for host in hosts]
    return sorted(
        hosts,
        key=lambda host: (
            list(HostState).index(host.state),
            not host.needs_attention,
            natural_key(host.label),
            host.key,
        ),
    )


def list_local_problems(report: Report) -> Iterator[str]:
    """Yield problems that are not about connections."""
    yield from describe_missing_address(report["Router"])
    yield from map(describe_conflict, report["Router"].get("NameConflicts", ()))
    if not report["Router"].get("IsAdmitted", True):
        yield REVOKED
    if "Storage" in report:
        yield describe_storage(report["Storage"])
    yield from map(describe_overlap_with_fix, report.get("OverlappingNetworks", ())[:_MAX_NOTES])
    if larger := find_larger_containers(report["Router"].get("Mtu")):
        yield f"{larger.message}. To fix it: {larger.fix}"
    if (ipam := report.get("IPAM")) is None:
        return
    if "Refusal" in ipam:
        yield f"containers get no addresses: {ipam['Refusal']}"
    elif "Pause" in ipam:
        yield f"containers get no addresses yet: {describe_pause(ipam['Pause'])}"
    elif find_ring_state(ipam) is RingState.UNREACHABLE:
        yield "containers get no addresses: all belong to hosts that are not connected"
    elif ipam["PendingAllocates"]:
        yield "containers are waiting for addresses"


def list_duplicate_problems(report: Report) -> list[str]:
    """The first few duplicate addresses, each with its fix."""
    duplicates = report.get("DuplicateAddresses", [])
    problems = report.get("NetworkProblems", [])
    texts = [describe_duplicate_with_fix(duplicate, problems) for duplicate in duplicates[:_MAX_DUPLICATES]]
    rest = len(duplicates) - _MAX_DUPLICATES
    return [*texts, f"more duplicate addresses: {rest}; see 'weave doctor'"] if rest > 0 else texts


def list_affected(report: Report) -> set[str]:
    """The peer names of the hosts that do not follow a network, or have a duplicate address."""
    users = (user for duplicate in report.get("DuplicateAddresses", ()) for user in duplicate["Users"])
    return {entry["Name"] for entry in (*report.get("NetworkProblems", ()), *users)}


def list_notes(hosts: Sequence[Host]) -> list[str]:
    """The first few distinct notes."""
    notes = list(dict.fromkeys(host.note for host in hosts if host.note))
    rest = len(notes) - _MAX_NOTES
    return notes if rest <= 1 else [*notes[:_MAX_NOTES], f"{rest} more paths are slower; see 'weave doctor'"]


def summarize(
    hosts: Sequence[Host], local_problems: Sequence[str], affected: Set[str] = frozenset()
) -> tuple[bool, str]:
    """Return whether all hosts are healthy, and a summary whose count includes this host.

    affected: from `list_affected`.
    """
    unhealthy = sum(host.needs_attention or host.key in affected for host in hosts)
    if local_problems or affected - {host.key for host in hosts}:
        unhealthy += 1
    if not hosts:
        return not unhealthy, "this host is the only one"
    total = f"{len(hosts) + 1} hosts"
    if unhealthy:
        return False, f"{unhealthy} of {total}"
    connecting = sum(host.state is HostState.CONNECTING for host in hosts)
    return True, f"{total}, {connecting} still connecting" if connecting else total


def natural_key(text: str) -> list[tuple[bool, int, str]]:
    """Sort key that puts host2 before host10."""
    parts = re.findall(r"[0-9]{1,9}|[^0-9]+|[0-9]", text)
    return [(not part.isdigit(), int(part) if part.isdigit() else 0, part) for part in parts]


def _list_peers(report: Report) -> list[_Evidence]:
    """List the hosts whose peer names are known."""
    router = report["Router"]
    members = {peer["Name"]: peer["NickName"] for peer in router["Peers"]}
    owners = {
        owner.name: owner
        for owner in (list_owners(report["IPAM"], router["Name"]) if "IPAM" in report else ())
    }
    silent = {peer["Name"]: peer for peer in router.get("SilentPeers", ())}
    absent = {peer["Name"]: peer for peer in router.get("UnreachablePeers", ())}
    live = find_live_connections(router)
    hops = {route["Dest"]: route["Via"] for route in router["UnicastRoutes"]}
    addresses = {
        link["Name"]: link["Address"] for peer in router["Peers"] for link in peer["Connections"] or ()
    }
    addresses |= {name: connection["Address"] for name, connection in live.items()}
    entries = []
    for name in sorted({*members, *owners, *silent} - {router["Name"]}):
        owner = owners.get(name)
        known = silent.get(name) or absent.get(name)
        host = Host(
            key=name,
            label=members.get(name)
            or (owner.nickname if owner else "")
            or (known["NickName"] if known else "")
            or name,
            address=known["Address"] if known else host_of(addresses.get(name, "")),
            owned=owner.size if owner else 0,
            is_in_mesh=name in members,
        )
        entries.append(
            _Evidence(
                host=host,
                connection=live.get(name),
                relay=members.get(hops[name], "") if hops.get(name, name) != name else "",
                removal=format_removal(owner, owners.values(), router.get("Members", ())) if owner else "",
                refusal=find_refusal(absent[name]) if name in absent else NO_FAILURE,
                silent_s=silent[name]["Seconds"] if name in silent else None,
                absent_s=absent[name]["Seconds"] if name in absent else None,
                lease=find_lease(report.get("IPAM"), name),
            )
        )
    return entries


def _add_addresses(router: Router, entries: list[_Evidence]) -> None:
    """Match dialed and refused addresses with known hosts, and add the unmatched ones as new hosts."""
    refusals = {host["Address"]: host for host in router.get("RefusedHosts", ())}
    by_name = {evidence.host.key: evidence for evidence in entries}
    # Other peers may know a host by other addresses, such as one in each address family.
    links = {
        (link["Address"], link["Name"]) for peer in router["Peers"] for link in peer["Connections"] or ()
    }
    by_ip = {host_of(address): by_name[name] for address, name in sorted(links) if name in by_name}
    by_ip |= {
        evidence.host.address: evidence
        for evidence in sorted(entries, key=lambda evidence: not evidence.host.is_in_mesh)
    }

    def find(ip: str, label: str, *, is_refused: bool) -> _Evidence:
        evidence = by_ip.get(ip)
        # A new connection clears its address's refusal, so having both means two hosts behind one NAT.
        if evidence is None or (is_refused and evidence.connection is not None):
            evidence = by_ip[ip] = _Evidence(host=Host(key=label, label=label, address=ip))
            entries.append(evidence)
        return evidence

    for target in router["Connections"]:
        if target["State"] not in ("established", "pending") and is_needed(target):
            ip = host_of(target["Address"])
            code = find_failure(target).code
            is_refused = ip in refusals and (code in _REFUSALS or code in INCOMPATIBILITIES)
            evidence = find(ip, target["Address"], is_refused=is_refused)
            if evidence.target is None or code not in NO_ADDRESS_FAMILY:
                evidence.target = target
    for ip, refused in refusals.items():
        evidence = find(ip, ip, is_refused=True)
        evidence.refusal = find_refusal(refused)
        if evidence.absent_s is None:
            evidence.absent_s = refused["Seconds"]


def _assess(evidence: _Evidence, router: Router) -> Host:
    host = replace(evidence.host, is_dialled=evidence.target is not None)
    port = router["Port"]
    if not host.is_in_mesh or evidence.silent_s is not None:
        return _assess_absent(host, evidence, router)
    if evidence.connection is not None and (
        evidence.connection["State"] == "established" or not evidence.relay
    ):
        return _assess_connected(host, evidence.connection, router)
    attempt = evidence.connection or evidence.target
    seconds = attempt.get("Seconds") if attempt else None
    host = replace(host, path=f"via {evidence.relay}" if evidence.relay else "", seconds=seconds)
    if seconds is not None and seconds < CONNECT_S:
        return replace(host, state=HostState.CONNECTING)
    if (
        not attempt
        and evidence.relay
        and (nat := explain_relay(router, host.key, host.label, evidence.relay))
    ):
        return replace(host, state=HostState.SLOW, reason=nat.reason, note=nat.note, fix=nat.fix)
    if attempt and evidence.relay and (code := find_failure(attempt).code) in NO_ADDRESS_FAMILY:
        reason = f"no direct connection: this host has no IPv{4 if code is FailureCode.NO_IPV4 else 6}"
        return replace(host, state=HostState.SLOW, reason=reason, fix=ADD_ADDRESS_FAMILY)
    fix = f"{advise_on_ports(port)}, and TCP port {port}"
    if not attempt and find_nat(router, host.key):
        fix = "# it is behind NAT, so it must connect to this host: run 'weave doctor' there"
    elif not attempt:
        fix = f"weave connect {quote_argument(host.address)}"
    return replace(
        host,
        state=HostState.SLOW if evidence.relay else HostState.NOT_RESPONDING,
        reason="no direct connection",
        fix=fix,
    )


def _assess_connected(host: Host, connection: LocalConnection, router: Router) -> Host:
    attributes = connection["Attrs"] or {}
    port = router["Port"]
    host = replace(host, seconds=connection.get("Seconds"))
    if "name" not in attributes:
        if connection["State"] == "established":
            host = replace(host, seconds=None)  # the connection's age says nothing about its silence
        elif (host.seconds or 0) < CONNECT_S:
            return replace(host, state=HostState.CONNECTING)
        reason = f"UDP {port} and {port + 1} are blocked"
        return replace(host, state=HostState.NOT_RESPONDING, reason=reason, fix=advise_on_ports(port))
    rtt_us = attributes.get(ROUND_TRIP)
    rtt_ms = rtt_us / 1000 if isinstance(rtt_us, int) else None
    host = replace(host, path=str(attributes["name"]), round_trip_ms=rtt_ms)
    if nat := explain_sleeve(router, connection):
        return replace(host, state=HostState.SLOW, reason=nat.reason, note=nat.note, fix=nat.fix)
    if "path_mtu" not in attributes:
        host = replace(host, note=explain_missing_wireguard(router, connection))
    if slowdown := find_slowdown(connection):
        is_blocked = slowdown["Code"] == FallbackCode.NO_HEARTBEATS and "Port" in slowdown
        reason = f"UDP {slowdown['Port']} is blocked" if is_blocked else slowdown["Reason"]
        if slowdown["Code"] == FallbackCode.NO_WIREGUARD:
            reason = f"{router['NickName']} has no WireGuard"
        kept = find_larger_containers(router.get("Mtu"))
        if kept and slowdown["Code"] == FallbackCode.BLACK_HOLE:
            return replace(host, state=HostState.SLOW, reason="large packets need sleeve", fix=kept.fix)
        return replace(host, state=HostState.SLOW, reason=reason, fix=advise_on_slowdown(slowdown, router))
    if "path_mtu" in attributes and is_at_minimum(router.get("Mtu")):
        note = f"the path to {host.label} is narrow: large packets are fragmented or refused"
        return replace(host, note=note)
    if "path_mtu" in attributes:
        fix = advise_on_mtu(attributes["path_mtu"], router)
        return replace(host, state=HostState.SLOW, reason="the path's MTU is too low", fix=fix)
    return host


def _assess_absent(host: Host, evidence: _Evidence, router: Router) -> Host:
    failure = evidence.refusal
    target = evidence.target
    if not failure.message and target:
        failure = find_failure(target)
    known_s = [seconds for seconds in (evidence.silent_s, evidence.absent_s) if seconds is not None]
    seconds = max(known_s, default=target.get("Seconds") if target else None)
    state = HostState.NOT_RESPONDING
    reason = _FAILURES.get(failure.code, "")
    advice = explain_failure(failure, target["Address"] if target else host.address, router)
    fix = advice.fix if advice else "# check its power and network, then run 'weave doctor' there"
    skew = advice.meaning if advice and failure.skew_s is not None else ""
    if refusal := skew or _REFUSALS.get(failure.code) or evidence.refusal.message:
        # A refused host never counts as gone: it is running, and its containers use its addresses.
        return replace(host, state=HostState.REFUSED, reason=refusal, fix=fix, seconds=seconds, may_run=True)
    if evidence.silent_s is not None and reason != _NO_ROUTER:
        reason = NO_RESPONSE
        fix = "# check its power, and the network between the two hosts"
    elif evidence.absent_s is not None and evidence.absent_s < _RESTART_S and reason in ("", _NO_ROUTER):
        reason = "restarting or stopped"
        fix = "# wait, or run 'weave launch --resume' there"
    elif host.owned:
        reason = reason or ("not connected" if evidence.absent_s is None else "it does not try to connect")
    elif not failure.message and (seconds or 0) < CONNECT_S:
        return replace(host, state=HostState.CONNECTING, seconds=seconds)
    if (seconds or 0) >= GONE_AFTER_S:
        state = HostState.GONE
        if host.owned:
            fix = f"# start it, or if it never comes back, on one host only: {evidence.removal}"
    if evidence.lease is not None:
        fix = f"# wait: {describe_removal(evidence.lease)}"
    return replace(
        host, state=state, reason=reason or failure.message or NO_RESPONSE, fix=fix, seconds=seconds
    )


def _assess_while_rejected(host: Host, refusing: Host) -> Host:
    """Correct another host's state while the mesh rejects this host.

    While its mesh rejects this host, the state of hosts that it used to discover is unknown.
    """
    if host.is_dialled or host.state is HostState.REFUSED or host.is_silent:
        return host
    return replace(
        host,
        state=HostState.NOT_RESPONDING,
        reason=f"unknown while {refusing.label} is refused",
        fix="# fix the refused connection first",
        may_run=True,
    )
