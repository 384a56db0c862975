"""The verdict on this host and its mesh. The terminal, `-o json`, the web page and the metrics show it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from itertools import islice
from typing import Final, NamedTuple

from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS
from weave_cli.base.fixes import Message, Safe, paste
from weave_cli.base.plurals import abbreviate
from weave_cli.diagnosis.address_conflicts import describe_duplicate_with_fix, describe_overlap_with_fix
from weave_cli.diagnosis.allocation import describe_pause
from weave_cli.diagnosis.daemons import (
    describe_conflict,
    describe_missing_address,
    describe_storage,
    describe_waiting,
)
from weave_cli.diagnosis.devices import describe_device_problems
from weave_cli.diagnosis.egress import describe_egress_fault
from weave_cli.diagnosis.exposures import describe_exposure
from weave_cli.diagnosis.host_states import Host, HostCondition, list_hosts
from weave_cli.diagnosis.mtu import find_larger_containers
from weave_cli.diagnosis.placements import list_placement_problems
from weave_cli.net.join_advice import describe_revocation
from weave_cli.router_api.report.ipam import Ipam, RingState, find_ring_state
from weave_cli.router_api.report.reports import Report

_MAX_DUPLICATES: Final = 10
_MAX_NOTES: Final = 4
_MAX_NAMED_HOSTS: Final = 4
_SEE_DOCTOR: Final = "see 'weave doctor'"


class MeshHealth(NamedTuple):
    is_healthy: bool
    summary: str
    """Counts the hosts, including this one."""
    hosts: list[Host]
    """The other hosts."""
    affected: set[str]
    """The peer names of the hosts that have a problem other than their connection to this one."""
    problems: list[str]
    """Those of this host, and duplicate addresses."""
    unchecked: list[str]
    """What the view cannot tell, and so is not part of the verdict."""


def reach_verdict(report: Report, pending: Sequence[str] | None) -> MeshHealth:
    """Assess all hosts.

    pending: the problems that the view has found in Docker and the stored configuration. None if it has no
    access to them, like the router, or a user other than root.
    """
    hosts = list_hosts(report)
    # Both the router and Docker can tell that a daemon is not running.
    local = list(dict.fromkeys((*list_local_problems(report), *(pending or ()))))
    affected = _list_affected(report)
    if local:
        affected.add(report["Router"]["Name"])
    is_healthy, summary = _summarize(hosts, affected)
    problems = [*list_duplicate_problems(report), *local]
    unchecked = list(_list_unchecked(report, has_access=pending is not None))
    return MeshHealth(is_healthy, summary, hosts, affected, problems, unchecked)


def _summarize(hosts: Sequence[Host], affected: Set[str]) -> tuple[bool, str]:
    unhealthy = sum(host.needs_attention or host.key in affected for host in hosts)
    if affected - {host.key for host in hosts}:
        unhealthy += 1
    if not hosts:
        return not unhealthy, "this host is the only one"
    total = f"{len(hosts) + 1} hosts"
    if unhealthy:
        return False, f"{unhealthy} of {total}"
    connecting = sum(host.state is HostCondition.CONNECTING for host in hosts)
    return True, f"{total}, {connecting} still connecting" if connecting else total


def _list_unchecked(report: Report, *, has_access: bool) -> Iterator[str]:
    if not has_access:
        subjects = "Docker, any swarm plugin and the stored configuration"
        yield f"{subjects}; 'sudo weave doctor' on the host checks them"
        is_missed = "plugin" in report.get("MissingDaemons", ()) or report.get("IsChanging")
        if "Plugin" not in report and not is_missed:
            yield "whether the plugin, which is not running, is turned off on purpose"
    if (ipam := report.get("IPAM")) and not is_only_owner(ipam, report["Router"]["Name"]):
        for network in list_full_networks(ipam)[:_MAX_NOTES]:
            yield f"whether other hosts have free addresses on network {network}; this host has none"


def list_local_problems(report: Report) -> Iterator[str]:
    """Yield problems that are not about connections."""
    yield from _list_daemon_problems(report)
    yield from describe_missing_address(report["Router"])
    yield from map(describe_conflict, report["Router"].get("NameConflicts", ()))
    if not report["Router"].get("IsAdmitted", True):
        yield describe_revocation(report.get("OnlyNetworks", ()))
    if "DNS" in report and (error := report["DNS"].get("Error")):
        yield f"containers cannot resolve weave's names: {error}; {_SEE_DOCTOR}"
    if "Storage" in report:
        yield describe_storage(report["Storage"])
    yield from describe_device_problems(report.get("DeviceProblems", ()))
    for problem in islice(list_placement_problems(report), _MAX_NOTES):
        yield Message(f"{problem.message}.", problem.fix)
    yield from map(describe_overlap_with_fix, report.get("OverlappingNetworks", ())[:_MAX_NOTES])
    if larger := find_larger_containers(report["Router"].get("Mtu")):
        yield Message(f"{larger.message}. To fix it:", larger.fix)
    for exposure in report.get("Exposures", ()):
        if exposure["Error"]:
            yield f"this host's exposure: {describe_exposure(exposure)}; {_SEE_DOCTOR}"
    if "IPAM" in report:
        yield from _list_address_problems(report["IPAM"], report["Router"]["Name"])


def _list_daemon_problems(report: Report) -> Iterator[str]:
    if not report["Ready"]:
        yield "the router is not ready yet"
    if report.get("IsChanging"):
        yield CHANGE_IN_PROGRESS
    for daemon in report.get("MissingDaemons", ()):
        yield Message(f"the {daemon} is configured, but is not running. To fix it:", paste(Safe.RELAUNCH))
    for daemon in report.get("HangingDaemons", ()):
        yield f"the {daemon} does not respond, so containers that need it cannot start; {_SEE_DOCTOR}"
    for task in report.get("FailingTasks", ())[:_MAX_NOTES]:
        yield f"the {task['Daemon']}'s task '{task['Task']}' keeps failing: {task['Error']}; {_SEE_DOCTOR}"
    plugin_problems = report.get("PluginProblems", {})
    if waiting := describe_waiting(plugin_problems):
        yield waiting
    for fault in plugin_problems.get("EgressFaults", ()):
        yield f"{describe_egress_fault(fault)}; {_SEE_DOCTOR}"


def _list_address_problems(ipam: Ipam, own_name: str) -> Iterator[str]:
    paxos = ipam["Paxos"]
    if "Refusal" in ipam:
        yield f"containers get no addresses: {ipam['Refusal']}"
    elif "Pause" in ipam:
        yield f"containers get no addresses yet: {describe_pause(ipam['Pause'])}"
    elif find_ring_state(ipam) is RingState.UNREACHABLE:
        yield "containers get no addresses: all belong to hosts that are not connected"
    elif paxos and paxos["KnownNodes"] < paxos["Quorum"]:  # with a quorum, the election ends at once
        election = f"awaiting consensus (quorum {paxos['Quorum']}, known {paxos['KnownNodes']})"
        yield f"containers get no addresses yet: {election}; {_SEE_DOCTOR}"
    elif find_ring_state(ipam) is RingState.PRIMING:
        yield f"containers get no addresses yet: the other hosts have not divided the range; {_SEE_DOCTOR}"
    elif ipam["PendingAllocates"]:
        yield "containers are waiting for addresses"
    elif is_only_owner(ipam, own_name):
        for network in list_full_networks(ipam)[:_MAX_NOTES]:
            yield f"containers get no addresses on network {network}: all are in use"


def is_only_owner(ipam: Ipam, own_name: str) -> bool:
    return all(entry["Peer"] == own_name for entry in ipam["Entries"] or ())


def list_full_networks(ipam: Ipam) -> list[str]:
    """The networks on which this host has no free address, and expects none."""
    empty = [reserve for reserve in ipam.get("Reserves", ()) if not reserve["Free"]]
    return [reserve["Network"] for reserve in empty if not reserve["IsRefilling"]]


def list_duplicate_problems(report: Report) -> list[str]:
    """The first few duplicate addresses, each with its fix."""
    duplicates = report.get("DuplicateAddresses", [])
    texts = [describe_duplicate_with_fix(duplicate) for duplicate in duplicates[:_MAX_DUPLICATES]]
    rest = len(duplicates) - _MAX_DUPLICATES
    return [*texts, f"more duplicate addresses: {rest}; {_SEE_DOCTOR}"] if rest > 0 else texts


def _list_affected(report: Report) -> set[str]:
    """The peer names of the hosts that do not follow a network, or have a duplicate address."""
    users = (user for duplicate in report.get("DuplicateAddresses", ()) for user in duplicate["Users"])
    return {entry["Name"] for entry in (*report.get("NetworkProblems", ()), *users)}


def list_notes(hosts: Sequence[Host]) -> list[str]:
    """The first few distinct notes."""
    notes = list(dict.fromkeys(host.note for host in hosts if host.note))
    rest = len(notes) - _MAX_NOTES
    return notes if rest <= 1 else [*notes[:_MAX_NOTES], f"{rest} more paths are slower; {_SEE_DOCTOR}"]


def describe_versions(report: Report) -> str:
    """Name the hosts of each version; empty if all are the same."""
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    hosts = defaultdict(list)
    for name, version in report.get("OtherVersions", {}).items():
        hosts[version].append(nicknames.get(name) or name)
    if not hosts:
        return ""
    others = "; ".join(
        f"{version} on {abbreviate(sorted(hosts[version]), _MAX_NAMED_HOSTS)}" for version in sorted(hosts)
    )
    return f"hosts run different versions: {report['Version']} here; {others}"
