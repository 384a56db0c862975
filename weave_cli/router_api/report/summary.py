"""The verdict on the whole mesh, with the problems and notes that `weave status` and the web page list."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from typing import Final

from weave_cli.net.join_advice import describe_revocation
from weave_cli.router_api.report.address_conflicts import (
    describe_duplicate_with_fix,
    describe_overlap_with_fix,
)
from weave_cli.router_api.report.devices import describe_device_problems
from weave_cli.router_api.report.host_states import Host, HostState
from weave_cli.router_api.report.ipam import RingState, describe_pause, find_ring_state
from weave_cli.router_api.report.mesh import describe_conflict, describe_missing_address
from weave_cli.router_api.report.mtu import find_larger_containers
from weave_cli.router_api.report.reports import Report, describe_storage

_MAX_DUPLICATES: Final = 10
_MAX_NOTES: Final = 4
_MAX_NAMED_HOSTS: Final = 4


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


def list_local_problems(report: Report) -> Iterator[str]:
    """Yield problems that are not about connections."""
    yield from describe_missing_address(report["Router"])
    yield from map(describe_conflict, report["Router"].get("NameConflicts", ()))
    if not report["Router"].get("IsAdmitted", True):
        yield describe_revocation(report.get("OnlyNetworks", ()))
    if "Storage" in report:
        yield describe_storage(report["Storage"])
    yield from describe_device_problems(report.get("DeviceProblems", ()))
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
    texts = [describe_duplicate_with_fix(duplicate) for duplicate in duplicates[:_MAX_DUPLICATES]]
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


def describe_versions(report: Report) -> str:
    """Name the hosts of each version; empty if all are the same."""
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    hosts = defaultdict(list)
    for name, version in report.get("OtherVersions", {}).items():
        hosts[version].append(nicknames.get(name) or name)
    if not hosts:
        return ""
    others = "; ".join(f"{version} on {_abbreviate(sorted(hosts[version]))}" for version in sorted(hosts))
    return f"hosts run different versions: {report['Version']} here; {others}"


def _abbreviate(names: list[str]) -> str:
    rest = len(names) - _MAX_NAMED_HOSTS
    return ", ".join(names[:_MAX_NAMED_HOSTS]) + (f" and {rest} more" if rest > 0 else "")
