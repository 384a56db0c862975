"""Builds the allocator's section of the report."""

from __future__ import annotations

from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import format_peer_name
from weave_cli.net.addresses import format_address
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.leases.own_lease import Leases
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router_api.report.ipam import Ipam, PauseCode


def report_addresses(allocator: Allocator) -> Ipam:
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
                "Ident": claim.ident,
                "CIDR": {"Addr": format_address(claim.cidr.address), "PrefixLen": claim.cidr.prefix_len},
            }
            for claim in view.pending_claims
        ]
        or None,
        "PendingAllocates": [f"{request.ident} {request.subnet}" for request in view.pending_allocations]
        or None,
    }
    if (refusal := allocator.blocked_reason()) is not None:
        report["Refusal"] = escape_line(refusal)
    elif view.is_waiting_for_peer:
        report["Pause"] = PauseCode.INCOMPLETE_RECORDS.value
    elif allocator.merging.is_voting:
        if allocator.merging.is_leader_away:  # otherwise the vote ends within seconds
            report["Pause"] = PauseCode.INTERRUPTED_MERGE.value
    elif view.entries and view.pending_allocations and not allocator.may_allocate():
        report["Pause"] = PauseCode.UNCONFIRMED_LEASE.value
    return report


def add_leases(report: Ipam, leases: Leases) -> None:
    if views := leases.view():
        report["Leases"] = [
            {
                "Name": format_peer_name(view.host),
                "Seconds": view.seconds,
                "RemainingSeconds": view.remaining_s,
                "HasMajority": view.has_majority,
            }
            for view in views
        ]
    if (refusal := leases.refusal()) and report.get("Refusal") == escape_line(refusal):
        report["HasLapsed"] = True
