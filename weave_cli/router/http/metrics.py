"""`GET /metrics`: the report in Prometheus format.

Names, labels and types match those of Weave Net 2.8, plus the verdict and the host states.

The client library is slow to import, so import this module only when the page is requested.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from weave_cli.diagnosis.host_states import HostCondition
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.router_api.report.dns import Dns, list_live_names
from weave_cli.router_api.report.ipam import Ipam, list_owners
from weave_cli.router_api.report.mesh import Router
from weave_cli.router_api.report.reports import Report

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"

_WHOLE_NUMBER = re.compile(rb"(?m)(?<= )(\d+)\.0$")


def metrics(report: Report) -> bytes:
    """Render the text format; disabled components have no metrics.

    Whole numbers have no `.0`, as in the Go client's output: scripts compare them with `1`.
    """
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(_ReportCollector(report))
    return _WHOLE_NUMBER.sub(rb"\1", generate_latest(registry))


class _ReportCollector(Collector):
    """Derives Prometheus metrics from one report, when the page is rendered."""

    def __init__(self, report: Report) -> None:
        self._report = report

    def collect(self) -> Iterator[Metric]:
        router = self._report["Router"]
        yield from _connection_metrics(router)
        yield from _host_metrics(self._report)
        yield from _outage_metrics(router)
        yield from _conflict_metrics(self._report)
        if "IPAM" in self._report:
            yield from _address_metrics(self._report["IPAM"], router["Name"])
        if "DNS" in self._report:
            yield _dns_metric(self._report["DNS"], router["Name"])


def _connection_metrics(router: Router) -> Iterator[Metric]:
    counts: Counter[tuple[str, str, bool]] = Counter()
    for connection in router["Connections"]:
        attributes = connection["Attrs"] or {}
        overlay = str(attributes.get("name", "unknown"))
        counts[connection["State"], overlay, bool(attributes.get("encrypted"))] += 1
    connections = GaugeMetricFamily(
        "weave_connections", "Number of connections to peers.", labels=("state", "type", "encryption")
    )
    # Emit both values of `encryption`, because an alert may refer to the one that is 0.
    for state, overlay in sorted({(state, overlay) for state, overlay, _ in counts}):
        connections.add_metric((state, overlay, "yes"), counts[state, overlay, True])
        connections.add_metric((state, overlay, ""), counts[state, overlay, False])
    yield connections
    yield CounterMetricFamily(
        "weave_connection_terminations_total",
        "Number of connections to peers that have ended.",
        value=router["TerminationCount"],
    )


def _host_metrics(report: Report) -> Iterator[Metric]:
    verdict = reach_verdict(report, pending=None)
    yield GaugeMetricFamily(
        "weave_healthy",
        "1 if the status page says OK. Docker and the stored configuration are not checked.",
        value=verdict.is_healthy,
    )
    hosts = verdict.hosts
    counts = GaugeMetricFamily("weave_hosts", "Number of other hosts.", labels=("state",))
    for state in HostCondition:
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


def _outage_metrics(router: Router) -> Iterator[Metric]:
    outages = router.get("Outages")
    yield CounterMetricFamily(
        "weave_outages_total",
        "Number of times that another host was unreachable and returned.",
        value=outages["Count"] if outages else 0,
    )
    yield CounterMetricFamily(
        "weave_outage_seconds_total",
        "Total duration of the outages of other hosts that have ended.",
        value=outages["Seconds"] if outages else 0,
    )


def _conflict_metrics(report: Report) -> Iterator[Metric]:
    yield GaugeMetricFamily(
        "weave_duplicate_addresses",
        "Number of addresses that are in use on several hosts.",
        value=len(report.get("DuplicateAddresses", ())),
    )
    yield GaugeMetricFamily(
        "weave_overlapping_networks",
        "Number of shared networks whose subnet overlaps that of an older one.",
        value=len({overlap["Network"] for overlap in report.get("OverlappingNetworks", ())}),
    )


def _address_metrics(ipam: Ipam, own_name: str) -> Iterator[Metric]:
    used = GaugeMetricFamily("weave_ips", "Number of addresses in use.", labels=("state",))
    used.add_metric(("local-used",), ipam["ActiveIPs"])
    yield used
    lost = [owner.size for owner in list_owners(ipam, own_name) if not owner.is_reachable]
    share = sum(lost) * 100 / ipam["RangeNumIPs"]
    allocations = len(ipam["PendingAllocates"] or ())
    claims = len(ipam["PendingClaims"] or ())
    for name, description, value in (
        ("weave_max_ips", "Number of addresses in the range.", ipam["RangeNumIPs"]),
        ("weave_ipam_unreachable_count", "Number of owners of addresses that are unreachable.", len(lost)),
        ("weave_ipam_unreachable_percentage", "Percentage of the range that unreachable peers own.", share),
        ("weave_ipam_pending_allocates", "Number of pending address requests.", allocations),
        ("weave_ipam_pending_claims", "Number of pending address claims.", claims),
    ):
        yield GaugeMetricFamily(name, description, value=value)


def _dns_metric(dns: Dns, own_name: str) -> Metric:
    count = sum(1 for entry in list_live_names(dns) if entry["Origin"] == own_name)
    return GaugeMetricFamily("weave_dns_entries", "Number of DNS names registered by this host.", value=count)
