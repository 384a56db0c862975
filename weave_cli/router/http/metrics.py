"""`GET /metrics`: the report for Prometheus.

Names, labels and types are those of Go routers (2.8), which lack the states of hosts. The client library
takes a while to import, so import this module only when the page is requested.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from weave_cli.router_api.report.host_states import HostState, list_hosts
from weave_cli.router_api.report.report_states import list_owners, living_names
from weave_cli.router_api.report.reports import Dns, Ipam, Report, Router

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"

_WHOLE_NUMBER = re.compile(rb"(?m)(?<= )(\d+)\.0$")


def metrics(report: Report) -> bytes:
    """The page in text format; parts that are switched off have no lines.

    Whole numbers have no `.0`, as the Go client writes them: scripts compare them with `1`.
    """
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(_ReportCollector(report))
    return _WHOLE_NUMBER.sub(rb"\1", generate_latest(registry))


class _ReportCollector(Collector):
    """Collected once, when the page is made."""

    def __init__(self, report: Report) -> None:
        self._report = report

    def describe(self) -> Iterator[Metric]:
        """Empty, so that the library does not collect the values to learn their names."""
        return iter(())

    def collect(self) -> Iterator[Metric]:
        router = self._report["Router"]
        yield from _tell_connections(router)
        yield from _tell_hosts(self._report)
        if "IPAM" in self._report:
            yield from _tell_addresses(self._report["IPAM"], router["Name"])
        if "DNS" in self._report:
            yield _tell_names(self._report["DNS"], router["Name"])


def _tell_connections(router: Router) -> Iterator[Metric]:
    counts: Counter[tuple[str, str, bool]] = Counter()
    for one in router["Connections"]:
        attributes = one["Attrs"] or {}
        overlay = str(attributes.get("name", "unknown"))
        counts[one["State"], overlay, bool(attributes.get("encrypted"))] += 1
    connections = GaugeMetricFamily(
        "weave_connections", "Number of connections to peers.", labels=("state", "type", "encryption")
    )
    # Each pair with both values of `encryption`, as an alert may ask for the one that is 0.
    for state, overlay in sorted({(state, overlay) for state, overlay, _ in counts}):
        connections.add_metric((state, overlay, "yes"), counts[state, overlay, True])
        connections.add_metric((state, overlay, ""), counts[state, overlay, False])
    yield connections
    yield CounterMetricFamily(
        "weave_connection_terminations_total",
        "Number of connections to peers that have ended.",
        value=router["TerminationCount"],
    )


def _tell_hosts(report: Report) -> Iterator[Metric]:
    hosts = list_hosts(report)
    counts = GaugeMetricFamily("weave_hosts", "Number of other hosts.", labels=("state",))
    for state in HostState:
        counts.add_metric((state.name.lower(),), sum(host.state is state for host in hosts))
    yield counts
    # Not for healthy hosts: that would be a series for each pair of hosts.
    problems = GaugeMetricFamily(
        "weave_host_problem", "1 for each other host with a problem.", labels=("host", "peer", "state")
    )
    for host in hosts:
        if host.has_problem:
            problems.add_metric((host.label, host.key, host.state.name.lower()), 1)
    yield problems


def _tell_addresses(ipam: Ipam, own_name: str) -> Iterator[Metric]:
    used = GaugeMetricFamily("weave_ips", "Number of addresses in use.", labels=("state",))
    used.add_metric(("local-used",), ipam["ActiveIPs"])
    yield used
    lost = [owner.size for owner in list_owners(ipam, own_name) if not owner.is_reachable]
    share = sum(lost) * 100 / ipam["RangeNumIPs"]
    for name, meaning, value in (
        ("weave_max_ips", "Number of addresses in the range.", ipam["RangeNumIPs"]),
        ("weave_ipam_unreachable_count", "Number of owners of addresses that nobody reaches.", len(lost)),
        ("weave_ipam_unreachable_percentage", "Part of the range that they own, in percent.", share),
        (
            "weave_ipam_pending_allocates",
            "Number of requests that wait for an address.",
            len(ipam["PendingAllocates"] or ()),
        ),
        (
            "weave_ipam_pending_claims",
            "Number of claims that wait for an answer.",
            len(ipam["PendingClaims"] or ()),
        ),
    ):
        yield GaugeMetricFamily(name, meaning, value=value)


def _tell_names(dns: Dns, own_name: str) -> Metric:
    ours = sum(1 for entry in living_names(dns) if entry["Origin"] == own_name)
    return GaugeMetricFamily("weave_dns_entries", "Number of names that this host has given.", value=ours)
