"""Whether containers on this host get addresses. No I/O."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import Final

from weave_cli.base.fixes import Fix, Safe, advise, paste
from weave_cli.diagnosis.decisions import advise_on_lost_host, advise_on_rejoin, advise_on_starting_over
from weave_cli.diagnosis.findings import Finding, failure, ok, warning
from weave_cli.diagnosis.host_states import Host
from weave_cli.diagnosis.owners import describe_removal, format_removal
from weave_cli.router_api.report.ipam import (
    Ipam,
    PauseCode,
    RingState,
    find_lease,
    find_ring_state,
    list_owners,
)
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.reports import Report

_CODE: Final = "daemons.addresses"
_NOT_YET: Final = "containers get no addresses yet"


def describe_pause(code: str) -> str:
    """Describe a PauseCode, which may be an unknown one from a later version."""
    match code:
        case PauseCode.INCOMPLETE_RECORDS:
            return "waiting for another host to connect, because address records were lost"
        case PauseCode.UNCONFIRMED_LEASE:
            return "waiting for the majority to confirm this ephemeral host"
        case PauseCode.INTERRUPTED_MERGE:
            return "waiting for an unreachable host that was merging this mesh with another one"
    return "paused"


def check_allocator(report: Report, hosts: Sequence[Host]) -> Iterator[Finding]:
    if (ipam := report.get("IPAM")) is None:
        return
    members = report["Router"].get("Members", ())
    # While other hosts are away, `weave revoke` alone does not free a member's addresses.
    remove = advise_on_lost_host("weave rmpeer HOST && weave revoke HOST" if members else "weave rmpeer HOST")
    own_name = report["Router"]["Name"]
    if stop := _explain_stop(ipam, remove):
        # This host's view of the owners may be outdated, so do not suggest 'weave rmpeer' for them.
        yield stop.affecting(own_name)
        return
    yield _check_ring(ipam, own_name)
    yield from _check_owners(ipam, {host.key for host in hosts if host.may_run}, members)


def _explain_stop(ipam: Ipam, remove: Fix) -> Finding | None:
    """Explain why the allocator refuses or delays all requests; None if it does neither."""
    why = "they could be duplicates"
    if "Refusal" in ipam:
        message = f"containers get no addresses: {ipam['Refusal']}"
        if ipam.get("HasLapsed"):
            return failure(_CODE, message, why=why, fix=advise("Reconnect these hosts.") + remove)
        why = "they belong to other hosts and would be duplicates"
        return failure(_CODE, message, why=why, fix=advise_on_rejoin())
    if "Pause" not in ipam:
        return None
    fix = advise("wait a minute, or add another host with 'weave connect'")
    if ipam["Pause"] == PauseCode.INCOMPLETE_RECORDS:  # a restored host waits for another owner
        fix = advise(
            "Wait a minute, start another host, or add one with 'weave connect'."
            " Only if no other host will ever return, remove them with 'weave rmpeer'."
        )
    if ipam["Pause"] == PauseCode.INTERRUPTED_MERGE:  # only the host that led the merge knows its outcome
        fix = paste(Safe.STATUS, "ipam") + advise("Start the unreachable host.") + remove
    return warning(_CODE, f"{_NOT_YET}: {describe_pause(ipam['Pause'])}", why=why, fix=fix)


def _check_ring(ipam: Ipam, own_name: str) -> Finding:
    state = find_ring_state(ipam)
    if state is RingState.UNREACHABLE:
        return warning(
            _CODE,
            "containers get no addresses: all belong to hosts that are not connected",
            why="new containers do not start",
            fix=paste(Safe.STATUS, "ipam") + advise("start the unreachable hosts that it lists"),
        ).affecting(own_name)
    if state in (RingState.PRIMING, RingState.AWAITING_CONSENSUS) and (paxos := ipam["Paxos"]):
        cause = "the other hosts have not divided the range"
        if paxos["Elector"]:
            cause = f"awaiting consensus (quorum {paxos['Quorum']}, known {paxos['KnownNodes']})"
        finding = warning(
            _CODE,
            f"{_NOT_YET}: {cause}",
            why="docker run --net=weave and weave attach wait until the hosts have divided the range",
            fix=advise("Start the other hosts, or add one with 'weave connect'.")
            + advise_on_starting_over(" --ipalloc-init consensus=1", when="Only if there are no others"),
        )
        ends_at_once = paxos["Elector"] and paxos["KnownNodes"] >= paxos["Quorum"]
        return finding if ends_at_once and not ipam["PendingAllocates"] else finding.affecting(own_name)
    if ipam["PendingAllocates"]:
        return warning(
            _CODE,
            "containers are waiting for a free address",
            why="they do not start until this host or another one has one",
            fix=paste(Safe.STATUS, "ipam") + advise("start any unreachable host, or stop other containers"),
        ).affecting(own_name)
    # The range is divided only when the first address is requested.
    return ok(_CODE, f"address allocation: {'not needed yet' if state is RingState.IDLE else state}")


def _check_owners(ipam: Ipam, may_run: Container[str], members: Sequence[Member]) -> Iterator[Finding]:
    """`may_run` names the peers that are unreachable because of a refusal, which has its own finding."""
    owners = list_owners(ipam, "")
    for owner in (owner for owner in owners if not owner.is_reachable):
        fix = advise("Start it again.") + advise_on_lost_host(format_removal(owner, owners, members))
        if owner.name in may_run:
            fix = advise("see the refused connection: if it is the same host, it may still use them")
        elif lease := find_lease(ipam, owner.name):
            fix = advise(f"wait: {describe_removal(lease)}")
        yield warning(
            "daemons.unreachable-owner",
            f"{owner.nickname or owner.name} owns addresses but is unreachable",
            why="other hosts cannot use them",
            fix=fix,
        )
