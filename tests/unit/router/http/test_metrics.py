"""The Prometheus page: Weave Net's metric names, with values from the report."""

from __future__ import annotations

import copy
from pathlib import Path

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from tests.fakes.real_router import ApiRouter, running
from tests.unit.router.http.recorded import RECORDED
from weave_cli.router.http.metrics import metrics
from weave_cli.router.http.server import ApiServer
from weave_cli.router_api.report.mesh import LocalConnection

PROCESS_METRICS = {
    *("process_cpu_seconds_total", "process_open_fds", "process_max_fds"),
    *("process_resident_memory_bytes", "process_virtual_memory_bytes", "process_start_time_seconds"),
}
WEAVE_METRICS = {
    "weave_connections": "gauge",
    "weave_connection_terminations_total": "counter",
    "weave_outages_total": "counter",
    "weave_outage_seconds_total": "counter",
    "weave_healthy": "gauge",
    "weave_hosts": "gauge",
    "weave_host_problem": "gauge",
    "weave_duplicate_addresses": "gauge",
    "weave_overlapping_networks": "gauge",
    "weave_ips": "gauge",
    "weave_max_ips": "gauge",
    "weave_dns_entries": "gauge",
    "weave_ipam_unreachable_count": "gauge",
    "weave_ipam_unreachable_percentage": "gauge",
    "weave_ipam_pending_allocates": "gauge",
    "weave_ipam_pending_claims": "gauge",
}


def connection(state: str, attributes: dict[str, str | int | bool] | None) -> LocalConnection:
    return {
        "Address": "10.0.0.2:6783",
        "Outbound": True,
        "State": state,
        "Info": "",
        "Attrs": attributes,
    }


def lines(page: bytes) -> list[str]:
    """The sample lines of weave's metrics, sorted."""
    return sorted(line for line in page.decode().splitlines() if line.startswith("weave_"))


def types(page: bytes) -> dict[str, str]:
    type_lines = (line.split() for line in page.decode().splitlines() if line.startswith("# TYPE"))
    return {fields[2]: fields[3] for fields in type_lines}


def test_names_and_types_match_weave_net() -> None:
    page = metrics(RECORDED)
    actual = types(page)
    assert {name for name in actual if name.startswith("process_")} == PROCESS_METRICS
    assert {name: kind for name, kind in actual.items() if name not in PROCESS_METRICS} == WEAVE_METRICS
    families = list(text_string_to_metric_families(page.decode()))
    assert len(families) == len(actual)
    assert all(family.documentation for family in families)


def test_connections_are_counted_by_state_overlay_and_encryption() -> None:
    report = copy.deepcopy(RECORDED)
    report["Router"]["Connections"] = [
        connection("established", {"name": "vxlan", "mtu": 1450}),
        connection("established", {"name": "sleeve", "encrypted": True}),
        connection("established", {"name": "sleeve", "encrypted": True}),
        connection("failed", None),
    ]
    report["Router"]["TerminationCount"] = 7
    actual = [line for line in lines(metrics(report)) if line.startswith("weave_connection")]
    # Exactly as the Go client writes them: Weave Net's own tests parse them with awk.
    assert actual == [
        "weave_connection_terminations_total 7",
        'weave_connections{encryption="",state="established",type="sleeve"} 0',
        'weave_connections{encryption="",state="established",type="vxlan"} 1',
        'weave_connections{encryption="",state="failed",type="unknown"} 1',
        'weave_connections{encryption="yes",state="established",type="sleeve"} 2',
        'weave_connections{encryption="yes",state="established",type="vxlan"} 0',
        'weave_connections{encryption="yes",state="failed",type="unknown"} 0',
    ]


def test_ipam_and_dns_metrics_cover_this_host_and_unreachable_peers() -> None:
    report = copy.deepcopy(RECORDED)
    us = report["Router"]["Name"]
    ipam = report["IPAM"]
    ipam["RangeNumIPs"], ipam["ActiveIPs"], ipam["PendingAllocates"] = 1000, 3, ["c1 10.32.0.0/12"]
    ipam["Entries"] = [
        {"Token": "a", "Size": 875, "Peer": us, "Nickname": "", "IsKnownPeer": True, "Version": 1},
        {"Token": "b", "Size": 100, "Peer": "gone", "Nickname": "", "IsKnownPeer": False, "Version": 1},
        {"Token": "c", "Size": 25, "Peer": "gone", "Nickname": "", "IsKnownPeer": False, "Version": 1},
    ]
    (active, *_) = [entry for entry in report["DNS"]["Entries"] or () if not entry["Tombstone"]]
    report["DNS"]["Entries"] = [
        {**active, "Origin": us},
        {**active, "Origin": us, "Tombstone": 1},
        {**active, "Origin": "another"},
    ]
    actual = [
        line for line in lines(metrics(report)) if not line.startswith(("weave_connection", "weave_host"))
    ]
    assert actual == [
        "weave_dns_entries 1",
        "weave_duplicate_addresses 0",
        "weave_healthy 0",
        "weave_ipam_pending_allocates 1",
        "weave_ipam_pending_claims 0",
        "weave_ipam_unreachable_count 1",
        "weave_ipam_unreachable_percentage 12.5",
        'weave_ips{state="local-used"} 3',
        "weave_max_ips 1000",
        "weave_outage_seconds_total 0",
        "weave_outages_total 0",
        "weave_overlapping_networks 0",
    ]


def test_disabled_components_have_no_metrics() -> None:
    report = copy.deepcopy(RECORDED)
    del report["IPAM"], report["DNS"]
    assert set(types(metrics(report))) - PROCESS_METRICS == {
        "weave_connections",
        "weave_healthy",
        "weave_hosts",
        "weave_host_problem",
        "weave_duplicate_addresses",
        "weave_overlapping_networks",
        "weave_connection_terminations_total",
        "weave_outages_total",
        "weave_outage_seconds_total",
    }


async def test_full_and_read_only_servers_serve_metrics(tmp_path: Path) -> None:
    router = ApiRouter(tmp_path / "weave.db")
    read_only = ApiServer(router, "127.0.0.1:0", is_read_only=True)
    async with running(router) as request, aiohttp.ClientSession() as session:
        await read_only.start()
        async with session.get(f"http://127.0.0.1:{read_only.port}/metrics") as read_only_response:
            await read_only_response.read()
        for response in (await request("GET", "/metrics"), read_only_response):
            assert response.status == 200
            assert response.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
            assert set(types((await response.text()).encode())) >= set(WEAVE_METRICS)
        await read_only.stop()
