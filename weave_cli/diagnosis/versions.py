"""Whether all hosts run the same version. No I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from weave_cli.base.fixes import advise
from weave_cli.base.plurals import abbreviate
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.router_api.report.reports import Report

MIXED_VERSIONS: Final = "versions.mixed"
_MAX_NAMED_HOSTS: Final = 4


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


def check_versions(report: Report) -> Iterator[Finding]:
    if message := describe_versions(report):
        yield note(
            MIXED_VERSIONS,
            message,
            why="they work together, but newer features need the newer version",
            fix=advise(
                "install the same version on all hosts, and run 'weave relaunch' on those that changed"
            ),
        )
