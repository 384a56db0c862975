"""Status pages, compared with a Go router's output for the same data."""

import json
from typing import cast

import pytest

from tests.vectors.load import load
from weave_cli.router.http import status_text
from weave_cli.router.http.parameters import text_response
from weave_cli.router_api.report.mesh import LocalConnection
from weave_cli.router_api.report.reports import Report

SAMPLES = load("http-samples")["vectors"]
REPORT: Report = next(
    json.loads(sample["body"])
    for sample in SAMPLES
    if sample["path"] == "/report" and sample.get("headers", {}).get("Accept") == "application/json"
)


def test_dns_page_shows_active_names_without_the_domain() -> None:
    assert status_text.dns(REPORT) == "q            10.32.0.11                c9 7a:00:00:00:00:01\n"


def test_targets_page_has_a_line_for_each_target() -> None:
    report = cast(Report, {"Router": {**REPORT["Router"], "Targets": ["a", "b:1"]}})
    assert status_text.targets(report) == "a\nb:1\n"


def test_attributes_are_sorted_and_omit_the_round_trip_time() -> None:
    connection: LocalConnection = {
        "Address": "10.0.0.1:6783",
        "Outbound": True,
        "State": "established",
        "Info": "vxlan  x(y)",
        "Attrs": {"name": "vxlan", "mtu": 1450, "encrypted": True, "rtt_us": 310},
    }
    report = cast(Report, {"Router": {**REPORT["Router"], "Connections": [connection]}})
    assert status_text.connections(report).endswith("established vxlan  x(y) encrypted=true mtu=1450\n")


@pytest.mark.parametrize("page", [status_text.dns, status_text.ipam])
def test_page_of_a_disabled_component_is_an_error(page: object) -> None:
    report = cast(Report, {"Router": REPORT["Router"], "Version": "1"})
    with pytest.raises(status_text.NoSuchPageError):
        page(report)  # type: ignore[operator]


def test_owner_that_the_mesh_does_not_know_is_unreachable() -> None:
    entry = {**(REPORT["IPAM"]["Entries"] or [])[0], "Peer": "7a:00:00:00:00:09", "IsKnownPeer": False}
    report = cast(Report, {**REPORT, "IPAM": {**REPORT["IPAM"], "Entries": [entry]}})
    assert status_text.ipam(report).endswith("% of total) - unreachable!\n")
    assert "all IP ranges owned by unreachable peers" in status_text.overview(report)


def test_nickname_with_invalid_utf8_is_replaced() -> None:
    assert text_response("host\udcff\n").body == b"host?\n"
