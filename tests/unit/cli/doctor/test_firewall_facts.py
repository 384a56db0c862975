from __future__ import annotations

import json
from typing import cast

from weave_cli.cli.doctor.firewall_facts import find_guarded_address
from weave_cli.router_api.report.reports import Report


def test_weavedns_rules_are_expected_only_where_the_router_creates_them() -> None:
    """There are none for a custom listen address, or without a router."""
    report = cast(Report, json.loads('{"DNS": {"Address": "172.17.0.1:53"}}'))
    listing = ["-P INPUT ACCEPT", "-N WEAVE-DNS-GUARD"]
    assert find_guarded_address(report, listing) == "172.17.0.1"
    assert find_guarded_address(report, listing[:1]) == ""
    assert find_guarded_address(None, listing) == ""
