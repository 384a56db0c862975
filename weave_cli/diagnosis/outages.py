"""The outages of the last day. They are over, so they are only a note. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.base.plurals import format_count
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.router_api.report.mesh import Router
from weave_cli.router_api.report.outages import MAX_OUTAGES, HostOutages, Outages

PAST_OUTAGES: Final = "connections.outages"
_MAX_NAMED_HOSTS: Final = 3


def describe_outages(outages: Outages | None) -> str:
    """Describe the last day in one line, the worst hosts first; empty if it had no outage."""
    if not outages or not outages["LastDay"]:
        return ""
    hosts = sorted(outages["LastDay"], key=lambda host: -host["Seconds"])
    parts = [_describe_host(host) for host in hosts[:_MAX_NAMED_HOSTS]]
    if others := hosts[_MAX_NAMED_HOSTS:]:
        parts.append(f"and {format_count(len(others), 'more host')}")
    count = sum(host["Count"] for host in hosts)
    limit = "at least " if count >= MAX_OUTAGES else ""
    return f"{limit}{format_count(count, 'outage')} in the last 24 h: {'; '.join(parts)}"


def _describe_host(host: HostOutages) -> str:
    label = host["NickName"] or host["Name"]
    total = describe_duration(host["Seconds"])
    age = describe_duration(host["SecondsSinceLast"])
    if host["Count"] == 1:
        return f"{label} was unreachable for {total}, until {age} ago"
    longest = describe_duration(host["LongestSeconds"])
    return (
        f"{label} was unreachable {host['Count']} times ({total} in total, longest {longest}, last {age} ago)"
    )


def check_outages(router: Router) -> Iterator[Finding]:
    if message := describe_outages(router.get("Outages")):
        yield note(PAST_OUTAGES, message)
