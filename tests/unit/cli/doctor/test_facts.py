"""What the examination reads from the host before it checks anything."""

from __future__ import annotations

import json
from typing import cast

from weave_cli.cli.doctor.firewall_facts import find_guarded_address
from weave_cli.router_api.report.reports import Report


def test_rules_for_weavedns_are_wanted_where_the_router_makes_them() -> None:
    """Not with an address of the operator's, and not without a router."""
    report = cast(Report, json.loads('{"DNS": {"Address": "172.17.0.1:53"}}'))
    listing = ["-P INPUT ACCEPT", "-N WEAVE-DNS-GUARD"]
    assert find_guarded_address(report, listing) == "172.17.0.1"
    assert find_guarded_address(report, listing[:1]) == ""
    assert find_guarded_address(None, listing) == ""
