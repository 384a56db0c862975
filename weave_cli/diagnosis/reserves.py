"""Checks that this host could start containers on each network if the other hosts were down."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import inflect
from weave_cli.diagnosis.findings import Finding, note, ok, warning
from weave_cli.router_api.report.ipam import Ipam, Reserve, RingState, find_ring_state
from weave_cli.router_api.report.reports import Report

_CODE: Final = "daemons.reserve"
_WHY: Final = "new containers there get addresses only while a host with free ones is reachable"


def check_reserves(report: Report) -> Iterator[Finding]:
    ipam = report.get("IPAM")
    if ipam is None or "Refusal" in ipam or "Pause" in ipam:
        return
    router = report["Router"]
    if find_ring_state(ipam) is RingState.IDLE and len(router["Peers"]) > 1:
        fix = decide("This divides the range now, among the connected hosts", "weave prime")
        yield note(_CODE, "no addresses are in reserve until the range is divided", fix=fix)
    reserves = ipam.get("Reserves", [])
    if not reserves or is_only_owner(ipam, router["Name"]):
        for network in list_full_networks(ipam):
            yield warning(
                "daemons.network-full",
                f"containers get no addresses on network {network}: all are in use",
                why="no further container can start there",
                fix=advise("Stop a container there, or recreate the network with a larger --subnet."),
            ).affecting(router["Name"])
        return
    empty = [reserve for reserve in reserves if not reserve["Free"]]
    if not empty:
        fewest = min(reserves, key=lambda reserve: reserve["Free"])
        yield ok(_CODE, f"addresses are in reserve; fewest on network {fewest['Network']}: {fewest['Free']}")
    if refilling := [reserve for reserve in empty if reserve["IsRefilling"]]:
        yield note(_CODE, f"{_describe(refilling)} yet")
    if small := [reserve for reserve in empty if not reserve["Minimum"]]:
        yield note(_CODE, f"{_describe(small)}: the subnet is too small for this many hosts", why=_WHY)
    lacking = [reserve for reserve in empty if reserve["Minimum"] and not reserve["IsRefilling"]]
    are_owners_reachable = all(entry["IsKnownPeer"] for entry in ipam["Entries"] or ())
    if lacking and are_owners_reachable:
        yield note(_CODE, f"{_describe(lacking)}: few addresses are left there", why=_WHY)
    elif lacking:
        yield warning(
            _CODE,
            _describe(lacking),
            why=_WHY,
            fix=paste(Safe.STATUS, "ipam") + advise("start the unreachable hosts that it lists"),
        )


def _describe(reserves: Sequence[Reserve]) -> str:
    noun = inflect(len(reserves), "network")
    names = ", ".join(reserve["Network"] for reserve in reserves)
    return f"this host has no addresses in reserve on {noun} {names}"


def is_only_owner(ipam: Ipam, own_name: str) -> bool:
    return all(entry["Peer"] == own_name for entry in ipam["Entries"] or ())


def list_full_networks(ipam: Ipam) -> list[str]:
    """The networks on which this host has no free address, and expects none."""
    empty = [reserve for reserve in ipam.get("Reserves", ()) if not reserve["Free"]]
    return [reserve["Network"] for reserve in empty if not reserve["IsRefilling"]]
