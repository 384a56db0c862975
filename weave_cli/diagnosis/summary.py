"""The verdict on this host and its mesh. The terminal, `-o json`, the web page and the metrics show it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from typing import Final, NamedTuple

from weave_cli.diagnosis.findings import Finding, combine
from weave_cli.diagnosis.host_states import Host, HostCondition, list_hosts
from weave_cli.diagnosis.mesh import LOST_SERVICES
from weave_cli.diagnosis.report_findings import list_findings
from weave_cli.diagnosis.reserves import is_only_owner, list_full_networks
from weave_cli.diagnosis.versions import MIXED_VERSIONS
from weave_cli.router_api.report.reports import Report

_MAX_NOTES: Final = 4
_MAX_PER_CODE: Final = 10
_SEE_DOCTOR: Final = "see 'weave doctor'"


class MeshHealth(NamedTuple):
    is_healthy: bool
    summary: str
    """Counts the hosts, including this one."""
    hosts: list[Host]
    """The other hosts, each with the state of its connection."""
    affected: set[str]
    """The peer names of the hosts that have a problem other than their connection to this one."""
    findings: list[Finding]
    unchecked: list[str]
    """What the view cannot tell, and so is not part of the verdict."""

    @property
    def problems(self) -> list[str]:
        """The findings that affect a host, with their fixes. Of many with one code, only the first few."""
        by_code = defaultdict(list)
        for finding in self.findings:
            if finding.affected:
                by_code[finding.code].append(finding)
        texts: list[str] = []
        for findings in by_code.values():
            texts += (finding.summarize() for finding in findings[:_MAX_PER_CODE])
            if rest := findings[_MAX_PER_CODE:]:
                texts.append(f"{len(rest)} more of this kind; {_SEE_DOCTOR}")
        return texts

    @property
    def losses(self) -> list[str]:
        """The services that are lost with each unreachable host. The host has the fix."""
        return self.list_messages(LOST_SERVICES)

    @property
    def notes(self) -> list[str]:
        """The first few distinct notes about hosts, and their versions if those differ."""
        notes = list(dict.fromkeys(host.note for host in self.hosts if host.note))
        if (rest := len(notes) - _MAX_NOTES) > 1:
            notes = [*notes[:_MAX_NOTES], f"{rest} more paths are slower; {_SEE_DOCTOR}"]
        return [*notes, *self.list_messages(MIXED_VERSIONS)]

    def list_messages(self, code: str) -> list[str]:
        return [finding.message for finding in self.findings if finding.code == code]


def reach_verdict(report: Report, pending: Sequence[Finding] | None) -> MeshHealth:
    """Assess all hosts.

    pending: the problems that the view has found in Docker and the stored configuration. None if it has no
    access to them, like the router, or a user other than root.
    """
    hosts = list_hosts(report)
    probed = [finding.affecting(report["Router"]["Name"]) for finding in pending or ()]
    findings = combine(probed, list_findings(report, hosts))
    affected = {name for finding in findings for name in finding.affected}
    is_healthy, summary = _summarize(hosts, affected)
    unchecked = list(_list_unchecked(report, has_access=pending is not None))
    return MeshHealth(is_healthy, summary, hosts, affected, findings, unchecked)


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
