"""Decides the state of each other host, with its reason and fix, from what host_evidence.py has collected.

`weave status`, the topology, `weave doctor`, the metrics and the web page all show these states.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import NO_FIX, Fix, advise, decide
from weave_cli.diagnosis.advice import (
    ADD_ADDRESS_FAMILY,
    NO_ADDRESS_FAMILY,
    REFUSALS,
    advise_on_ports,
    explain_failure,
)
from weave_cli.diagnosis.connections import find_failure
from weave_cli.diagnosis.decisions import advise_on_admission, advise_on_lost_host, advise_on_new_address
from weave_cli.diagnosis.host_evidence import Evidence, collect_evidence
from weave_cli.diagnosis.owners import describe_removal
from weave_cli.diagnosis.paths import assess_path
from weave_cli.diagnosis.reinstalled_hosts import advise_on_replaced
from weave_cli.diagnosis.slow_paths import explain_relay, find_nat
from weave_cli.router_api.report.mesh import ROUND_TRIP, LocalConnection, Router
from weave_cli.router_api.report.reports import Report

#: After this time a host counts as gone. Until then it may be restarting or under maintenance, and taking
#: over its addresses would allocate them twice.
GONE_AFTER_S: Final = 24 * 3600
#: For this long, a host without a router counts as restarting (`weave stop` and `weave launch`, or a reboot).
_RESTART_S: Final = 180
#: Grace period for a new connection.
CONNECT_S: Final = 10

_TIMEOUTS: Final = (FailureCode.DIAL_TIMEOUT, FailureCode.TIMEOUT)
#: Short reasons for the other failures of a host's network or router.
_FAILURES: Final = {
    FailureCode.NO_OVERLAY: "no UDP packets get through",
    FailureCode.CONNECTION_REFUSED: "no router runs there",
    FailureCode.UNREACHABLE: "there is no route to it",
}


class HostCondition(StrEnum):
    """The state of another host, ordered by urgency."""

    NOT_RESPONDING = "not responding"
    REFUSED = "refused"
    """Its router is running, but the two routers reject each other."""
    GONE = "gone"
    SLOW = "slow"
    CONNECTING = "connecting"
    OK = "ok"


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A host of the mesh, with its state and any fix.

    `key` is the peer name and `label` the nickname; both are the address if it never connected.
    """

    key: str
    label: str
    address: str = ""
    """Its IP address, if known."""
    state: HostCondition = HostCondition.OK
    reason: str = ""
    fix: Fix = NO_FIX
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
    is_silent: bool = False
    """Whether nothing comes back from it, not even an error."""
    is_restarting: bool = False
    """Whether its router has just stopped, which need not interrupt its containers."""
    is_relay_blocked: bool = False
    """Whether its frames are lost on the way to the host that relays them."""
    may_run: bool = False
    """Whether a refusal explains the host's absence, so that its addresses must not be taken over."""
    refuses_address: bool = False
    """Whether it does not admit this host's address. New users meet this, so status itself shows the fix."""
    may_have_moved: bool = False
    """Whether this host refuses an unknown address, which may be that host's. Status shows that fix too."""

    @property
    def has_problem(self) -> bool:
        return self.state not in (HostCondition.OK, HostCondition.CONNECTING)

    @property
    def needs_attention(self) -> bool:
        return self.has_problem and not self.note


def list_hosts(report: Report) -> list[Host]:
    """List all other hosts that are or should be connected, problems first."""
    router = report["Router"]
    hosts = [_assess(evidence, report) for evidence in collect_evidence(report)]
    refused = (host for host in hosts if host.state is HostCondition.REFUSED and not host.may_have_moved)
    refusing = next((host for host in refused if host.owned), None)
    if refusing and len(router["Peers"]) <= 1:
        hosts = [_assess_while_rejected(host, refusing) for host in hosts]
    return sorted(
        hosts,
        key=lambda host: (
            list(HostCondition).index(host.state),
            not host.needs_attention,
            natural_key(host.label),
            host.key,
        ),
    )


def natural_key(text: str) -> list[tuple[bool, int, str]]:
    """Sort key that puts host2 before host10."""
    parts = re.findall(r"[0-9]{1,9}|[^0-9]+|[0-9]", text)
    return [(not part.isdecimal(), int(part) if part.isdecimal() else 0, part) for part in parts]


def _assess(evidence: Evidence, report: Report) -> Host:
    router = report["Router"]
    host = Host(
        key=evidence.key,
        label=evidence.label,
        address=evidence.address,
        owned=evidence.owned,
        is_in_mesh=evidence.is_in_mesh,
        is_dialled=evidence.target is not None,
    )
    connection = evidence.connection
    if not host.is_in_mesh or evidence.silent_s is not None:
        return _assess_absent(host, evidence, report)
    if connection is None or (connection["State"] != "established" and evidence.relay):
        hop = evidence.next_hop
        if hop and hop.get("SleeveDown") and hop.get("Seconds", 0) >= CONNECT_S:
            return _explain_blocked_relay(host, evidence.relay, router["Port"])
        return _assess_indirect(host, connection or evidence.target, evidence.relay, router)
    return _assess_direct(host, connection, router)


def _explain_blocked_relay(host: Host, relay: str, port: int) -> Host:
    return replace(
        host,
        state=HostCondition.NOT_RESPONDING,
        reason=f"UDP {port} to its relay {relay} is blocked",
        fix=advise(f"open UDP port {port} between this host and the relay"),
        is_relay_blocked=True,
    )


def _assess_indirect(host: Host, attempt: LocalConnection | None, relay: str, router: Router) -> Host:
    """Assess a host that is in the mesh, but has no working connection to this one."""
    seconds = attempt.get("Seconds") if attempt else None
    host = replace(host, path=f"via {relay}" if relay else "", seconds=seconds)
    if seconds is not None and seconds < CONNECT_S:
        return replace(host, state=HostCondition.CONNECTING)
    host = replace(host, state=HostCondition.SLOW if relay else HostCondition.NOT_RESPONDING)
    if relay and not attempt and (nat := explain_relay(router, host.key, host.label, relay)):
        return replace(host, reason=nat.reason, note=nat.note, fix=nat.fix)
    if relay and attempt and (code := find_failure(attempt).code) in NO_ADDRESS_FAMILY:
        reason = f"no direct connection: this host has no IPv{4 if code is FailureCode.NO_IPV4 else 6}"
        return replace(host, reason=reason, fix=ADD_ADDRESS_FAMILY)
    if attempt and find_failure(attempt).code is FailureCode.UNKNOWN_ADDRESS:
        reason = f"no direct connection: {REFUSALS[FailureCode.UNKNOWN_ADDRESS]}"
        return replace(host, reason=reason, fix=advise_on_admission(), refuses_address=True)
    fix = decide(
        "This host then keeps dialling that address", f"weave connect {quote_argument(host.address)}"
    )
    if attempt:
        fix = advise_on_ports(router["Port"]) + advise(f"and TCP port {router['Port']}")
    elif find_nat(router, host.key):
        fix = advise("it is behind NAT, so it must connect to this host: run 'weave doctor' there")
    return replace(host, reason="no direct connection", fix=fix)


def _assess_direct(host: Host, connection: LocalConnection, router: Router) -> Host:
    """Assess a host that is connected over TCP. No overlay may work, or only a slow one."""
    attributes = connection["Attrs"] or {}
    has_overlay = "name" in attributes
    # The age of an established connection says nothing about its silence.
    if has_overlay or connection["State"] != "established":
        host = replace(host, seconds=connection.get("Seconds"))
        if not has_overlay and (host.seconds or 0) < CONNECT_S:
            return replace(host, state=HostCondition.CONNECTING)
    if has_overlay:
        rtt_us = attributes.get(ROUND_TRIP)
        rtt_ms = rtt_us / 1000 if isinstance(rtt_us, int) else None
        host = replace(host, path=str(attributes["name"]), round_trip_ms=rtt_ms)
    for finding, reason, note in assess_path(connection, router):
        host = replace(host, note=note or host.note)
        if reason:
            state = HostCondition.SLOW if has_overlay else HostCondition.NOT_RESPONDING
            return replace(host, state=state, reason=reason, fix=finding.fix)
    return host


def _assess_absent(host: Host, evidence: Evidence, report: Report) -> Host:
    """Assess a host that is not in the mesh, or has stopped responding."""
    target = evidence.target
    failure = find_failure(target) if target and not evidence.refusal.message else evidence.refusal
    known_s = [seconds for seconds in (evidence.silent_s, evidence.absent_s) if seconds is not None]
    host = replace(host, seconds=max(known_s, default=target.get("Seconds") if target else None))
    address = target["Address"] if target else host.address
    advice = explain_failure(failure, address, report["Router"], report.get("OnlyNetworks", ()))
    fix = advice.fix if advice else advise("check its power and network, then run 'weave doctor' there")
    skew = advice.meaning if advice and failure.skew_s is not None else ""
    if refusal := skew or REFUSALS.get(failure.code) or evidence.refusal.message:
        host = replace(host, refuses_address=failure.code is FailureCode.UNKNOWN_ADDRESS)
        # A refused host never counts as gone: it is running, and its containers use its addresses.
        return replace(host, state=HostCondition.REFUSED, reason=refusal, fix=fix, may_run=True)
    if evidence.successor:
        reason = f"{evidence.successor} now has its address"
        fix = advise_on_replaced(evidence.removal)
        return replace(host, state=HostCondition.NOT_RESPONDING, reason=reason, fix=fix)
    missing = _explain_absence(replace(host, state=HostCondition.NOT_RESPONDING, fix=fix), evidence, failure)
    if missing is None:
        return replace(host, state=HostCondition.CONNECTING)
    missing = _add_outlook(missing, evidence)
    return _explain_new_address(missing, evidence.new_address) if evidence.new_address else missing


def _explain_new_address(host: Host, ip: str) -> Host:
    """The refused router may be a stranger's, so the advice for a host that is down stays."""
    return replace(
        host,
        state=HostCondition.REFUSED,
        reason=f"it may have moved to {ip}, which this host refuses without encryption",
        fix=advise_on_new_address(ip) + advise("Otherwise the host may be down.") + host.fix,
        may_run=True,
        may_have_moved=True,
    )


def _explain_absence(host: Host, evidence: Evidence, failure: Failure) -> Host | None:
    """Add the reason why a host is missing. None for a new host that has not had time to connect."""
    silent = replace(host, reason="no response", is_silent=True)
    has_no_router = failure.code is FailureCode.CONNECTION_REFUSED
    has_just_left = evidence.absent_s is not None and evidence.absent_s < _RESTART_S
    if evidence.silent_s is not None and not has_no_router:
        return replace(silent, fix=advise("check its power, and the network between the two hosts"))
    if has_just_left and (has_no_router or failure.code not in (*_TIMEOUTS, *_FAILURES)):
        fix = advise("wait, or run 'weave status' there, which says how to start it")
        return replace(host, reason="restarting or stopped", fix=fix, is_restarting=True)
    if not host.owned and not failure.message and (host.seconds or 0) < CONNECT_S:
        return None
    if failure.code in _TIMEOUTS:
        return silent
    if failure.code in _FAILURES:
        return replace(host, reason=_FAILURES[failure.code])
    if host.owned:
        return replace(
            host, reason="not connected" if evidence.absent_s is None else "it does not try to connect"
        )
    return replace(host, reason=failure.message) if failure.message else silent


def _add_outlook(host: Host, evidence: Evidence) -> Host:
    """Say what becomes of a missing host: after a day it is gone, and an ephemeral one is removed."""
    if (host.seconds or 0) >= GONE_AFTER_S:
        host = replace(host, state=HostCondition.GONE)
        if host.owned:
            host = replace(host, fix=advise("Start it again.") + advise_on_lost_host(evidence.removal))
    if evidence.lease:
        return replace(host, fix=advise(f"wait: {describe_removal(evidence.lease)}"))
    return host


def _assess_while_rejected(host: Host, refusing: Host) -> Host:
    """While its mesh rejects this host, the state of the hosts that it used to discover is unknown."""
    if host.is_dialled or host.state is HostCondition.REFUSED or host.is_silent:
        return host
    return replace(
        host,
        state=HostCondition.NOT_RESPONDING,
        reason=f"unknown while {refusing.label} is refused",
        fix=advise("fix the refused connection first"),
        may_run=True,
    )
