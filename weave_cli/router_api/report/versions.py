"""Describes a mesh whose hosts run different versions of weave. No I/O."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from weave_cli.router_api.report.reports import Report

_MAX_NAMED_HOSTS: Final = 4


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
