from __future__ import annotations

import json
from contextlib import nullcontext
from typing import cast
from unittest.mock import Mock

import pytest

from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor import firewall_facts
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.firewall_facts import find_guarded_address
from weave_cli.host.firewall import firewalld
from weave_cli.router_api.report.reports import Report


def test_weavedns_rules_are_expected_only_where_the_router_creates_them() -> None:
    """There are none for a custom listen address, or without a router."""
    report = cast(Report, json.loads('{"DNS": {"Address": "172.17.0.1:53"}}'))
    listing = ["-P INPUT ACCEPT", "-N WEAVE-DNS-GUARD"]
    assert find_guarded_address(report, listing) == "172.17.0.1"
    assert find_guarded_address(report, listing[:1]) == ""
    assert find_guarded_address(None, listing) == ""


@pytest.mark.parametrize(
    ("zones", "zone_of_docker0", "is_reported"),
    [
        (["public"], "", True),
        (["public", "trusted"], "trusted", True),
        (["public", "docker"], "", True),
        (["public", "docker"], "docker", False),
        (["public", "docker", "trusted"], "trusted", False),
    ],
)
def test_blocked_dns_is_excused_before_the_first_container_only_if_docker_uses_firewalld(
    monkeypatch: pytest.MonkeyPatch, zones: list[str], zone_of_docker0: str, is_reported: bool
) -> None:
    answers = {("getZones",): zones, ("getZoneOfInterface", "docker0"): zone_of_docker0}
    service = Mock(call=lambda _, *request: answers[request])
    blocked = Mock(blocked=[Mock(dropping_chain=Mock(is_firewalld=True))])
    monkeypatch.setattr(firewalld, "open_object", lambda *_: nullcontext(service))
    monkeypatch.setattr(firewall_facts, "find_interface_address", {"docker0": "172.17.0.1"}.get)
    monkeypatch.setattr(firewall_facts, "probe_ports", lambda *_: blocked)
    context = CheckContext(settings=read_settings({}), report=cast(Report, {"DNS": {}}))
    assert list(firewall_facts._probe_dns(context, [])) == ([blocked] if is_reported else [])


def test_a_peer_that_is_not_connected_is_probed_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(firewall_facts, "is_behind_weave", lambda _: False)
    monkeypatch.setattr(firewall_facts, "is_needed", lambda _: True)
    states = {"192.0.2.1:6783": "established", "192.0.2.2:6783": "failed"}
    connections = [
        {"Address": address, "State": state, "Outbound": True} for address, state in states.items()
    ]
    report = cast(Report, {"Router": {"Connections": connections}})
    context = CheckContext(settings=read_settings({}), report=report)
    assert firewall_facts._list_peers(context, ipv6=False) == ["192.0.2.2", "192.0.2.1"]
