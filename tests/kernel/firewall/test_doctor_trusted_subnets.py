"""Doctor's port probes on a host whose own rules close the VXLAN port to untrusted hosts."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.diagnosis.findings import Verdict
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules
from weave_cli.net.addresses import parse_trusted_subnets

pytestmark = pytest.mark.kernel

TRUSTED = ["10.9.0.0/16", "fd00:9::/64"]


def find_port_problems(host: Host, peers: list[str]) -> list[str]:
    report = mesh_report(len(peers) + 1, is_encrypted=True)
    report["Router"]["TrustedSubnets"] = TRUSTED
    for connection, peer in zip(report["Router"]["Connections"], peers, strict=True):
        connection["Address"] = f"{peer}:6783"
    context = CheckContext(settings=read_settings({}), report=report)
    findings = call_in(host.namespace, lambda: list(check_firewall(read_firewall(context))))
    return [
        finding.message
        for finding in findings
        if finding.code in ("firewall.ports", "firewall.policy") and finding.verdict is not Verdict.OK
    ]


@pytest.fixture
def host(underlay: Underlay) -> Host:
    host = underlay.host()
    host.add_ipv6()
    facts = FirewallFacts(clear_sources=parse_trusted_subnets(",".join(TRUSTED)))
    call_in(host.namespace, lambda: ensure_rules(facts, ipv6=True))
    return host


@pytest.mark.parametrize("peers", [[], ["10.8.0.1", "[fd00:8::1]"], ["10.8.0.1", "10.9.0.1"]])
def test_our_own_guard_is_not_reported(host: Host, peers: list[str]) -> None:
    assert find_port_problems(host, peers) == []


def test_ports_that_peers_need_are_still_probed(host: Host) -> None:
    host.run("iptables -w -P INPUT DROP")
    blocked = "chain INPUT of iptables blocks {} from other hosts"
    encrypted = blocked.format("6783/tcp, 6783/udp, 6785/udp")
    assert find_port_problems(host, ["10.8.0.1"]) == [encrypted]
    assert find_port_problems(host, ["10.8.0.1", "10.9.0.1"]) == [encrypted, blocked.format("6784/udp")]
