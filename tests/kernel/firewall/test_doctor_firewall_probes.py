"""What doctor's firewall probes cover, and when closed ports are not a problem."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from tests.advice import decided
from tests.fakes.mesh_reports import NO_RESPONSE, absent_host_report, mesh_report
from tests.kernel.firewall.test_doctor_firewall_fixes import shell
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.lab.helpers.firewalls import find_nft
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.diagnosis.findings import Finding, Verdict
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules

pytestmark = pytest.mark.kernel

_ADMIT_REPLIES = "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT"
_DENY_INCOMING = f"{_ADMIT_REPLIES}; iptables -P INPUT DROP"
_COMPOSE_BRIDGE = "br-0123456789ab"
_ADDRESSES = {
    "docker0": "172.17.0.1/16",
    "docker_gwbridge": "172.18.0.1/16",
    _COMPOSE_BRIDGE: "172.19.0.1/16",
    "weave-wg": "240.0.0.7/4",
}


@pytest.fixture
def host(underlay: Underlay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    (tmp_path / "nft").write_text(f'#!/bin/sh\nexec {find_nft()} "$@"\n')
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    return underlay.host()


def add_devices(host: Host, *names: str) -> None:
    for name in names:
        shell(host, f"ip link add {name} up type bridge; ip address add {_ADDRESSES[name]} dev {name}")


def drop_by_default(host: Host, hook: str) -> None:
    shell(host, "nft add table inet own")
    shell(host, f"nft add chain inet own {hook} '{{ type filter hook {hook} priority 0; policy drop; }}'")
    shell(host, f"nft add rule inet own {hook} ct state established accept")


def diagnose(host: Host, *codes: str, hosts: int = 2, dials: bool = True, **mesh: Any) -> list[Finding]:
    report: Any = mesh_report(hosts, is_encrypted=True, **mesh) | {"DNS": {"Address": "172.17.0.1:53"}}
    for connection in report["Router"]["Connections"]:
        connection["Outbound"] = dials
    context = CheckContext(settings=read_settings({}), report=report)
    findings = call_in(host.namespace, lambda: list(check_firewall(read_firewall(context))))
    return [finding for finding in findings if finding.code.removeprefix("firewall.") in codes]


def judge_ports(host: Host, **mesh: Any) -> Verdict:
    return max(finding.verdict for finding in diagnose(host, "ports", "policy", **mesh))


def test_closed_ports_are_a_note_only_while_this_host_reaches_all_others_itself(host: Host) -> None:
    shell(host, _DENY_INCOMING)
    (finding,) = diagnose(host, "ports", "policy")
    assert finding.verdict is Verdict.NOTE and not finding.fix.commands
    assert judge_ports(host, dials=False) is Verdict.WARNING
    assert judge_ports(host, by_sleeve={2}) is Verdict.WARNING
    assert judge_ports(host, dead_targets=["10.0.0.9:6783"]) is Verdict.WARNING
    shell(host, decided(finding.fix))
    assert judge_ports(host, dials=False) is Verdict.OK


@pytest.mark.parametrize(
    ("rule", "verdict"),
    [("-P INPUT DROP", Verdict.WARNING), ("-A INPUT -p udp --dport 6784 -j DROP", Verdict.FAILURE)],
)
def test_a_lost_target_is_no_reason_to_open_ports(host: Host, rule: str, verdict: Verdict) -> None:
    def is_opening_advised(*targets: str, dials: bool = True, was_connected: bool = True) -> bool:
        report = absent_host_report(failure=NO_RESPONSE)
        report["Router"]["Targets"] = list(targets)
        report["Router"]["Connections"][0]["Outbound"] = dials
        if not was_connected:
            report["Router"]["UnreachablePeers"][0]["Address"] = ""
        context = CheckContext(settings=read_settings({}), report=report)
        findings = call_in(host.namespace, lambda: list(check_firewall(read_firewall(context))))
        (finding,) = (each for each in findings if each.code in ("firewall.ports", "firewall.policy"))
        assert finding.verdict is verdict
        assert ("may be down" in finding.why) != bool(finding.fix.commands)
        return bool(finding.fix.commands)

    shell(host, f"{_ADMIT_REPLIES}; iptables {rule}")
    assert not is_opening_advised("10.0.0.7:6783")
    assert is_opening_advised(), "a member is dialled even if it is behind NAT"
    assert is_opening_advised("10.0.0.7", dials=False)
    assert is_opening_advised("10.0.0.7", was_connected=False)
    shell(host, "iptables -D INPUT 1")
    assert is_opening_advised("10.0.0.7"), "the replies are dropped too"


def test_a_host_that_dials_still_needs_the_replies(host: Host) -> None:
    shell(host, f"{_ADMIT_REPLIES}; iptables -A INPUT -p udp --dport 6784 -j DROP")
    assert judge_ports(host) is Verdict.NOTE
    shell(host, "iptables -F INPUT; iptables -A INPUT -p udp --dport 6784 -j DROP")
    assert judge_ports(host) is Verdict.FAILURE


def test_without_peers_the_probe_comes_from_the_internet(host: Host) -> None:
    gateway = "10.77.0.254"
    shell(host, "ip address flush eth0; ip address add 10.77.0.2/24 dev eth0")
    shell(host, f"ip route replace default via {gateway}")
    shell(host, f"{_DENY_INCOMING}; iptables -A INPUT -s {gateway} -j ACCEPT")
    assert judge_ports(host, hosts=1) is Verdict.WARNING
    shell(host, "iptables -A INPUT -s 10.77.0.0/24 -j ACCEPT")
    assert judge_ports(host, hosts=1) is Verdict.NOTE


@pytest.mark.parametrize("program", ["iptables-nft", "iptables-legacy", "nft"])
def test_a_default_that_denies_outgoing_packets(host: Host, program: str) -> None:
    if program == "nft":
        drop_by_default(host, "output")
    else:
        shell(host, f"{program} -A OUTPUT -m state --state ESTABLISHED -j ACCEPT; {program} -P OUTPUT DROP")
    assert judge_ports(host, dials=False) is Verdict.NOTE
    (finding,) = diagnose(host, "ports", "policy")
    assert finding.verdict is Verdict.WARNING
    assert finding.message.endswith("blocks 6783/tcp, 6783/udp, 6784/udp to other hosts")
    shell(host, str(finding.fix))
    assert judge_ports(host) is Verdict.OK


def test_a_rule_that_cannot_be_copied_is_counted(host: Host) -> None:
    shell(host, f"{_ADMIT_REPLIES}; nft add set ip filter blocked '{{ type ipv4_addr; }}'")
    shell(host, "nft add rule ip filter INPUT ip saddr @blocked drop")
    (finding,) = diagnose(host, "ports", "policy")
    assert finding.message.startswith("the firewall allows the mesh ports from and to 10.0.0.2")
    # Later versions of iptables refuse to list such a rule, so that nft copies it with its set.
    is_listed = "-j DROP" in shell(host, "iptables -S INPUT || true")
    assert finding.message.endswith("(not checked: 1 rule with a set)") == is_listed


def test_the_tunnel_is_probed_in_both_directions(host: Host) -> None:
    add_devices(host, "weave-wg")
    call_in(host.namespace, lambda: ensure_rules(FirewallFacts(clear_sources=())))
    shell(host, _DENY_INCOMING)
    assert [finding.verdict for finding in diagnose(host, "tunnel")] == [Verdict.OK]
    for hook in ("input", "output"):
        drop_by_default(host, hook)
    findings = diagnose(host, "tunnel")
    assert [finding.verdict for finding in findings] == [Verdict.WARNING] * 2
    assert [finding.verdict for finding in diagnose(host, "tunnel", hosts=1)] == [Verdict.NOTE] * 2
    for finding in findings:
        shell(host, str(finding.fix))
    assert [finding.verdict for finding in diagnose(host, "tunnel")] == [Verdict.OK]


def test_the_fix_for_dns_covers_tcp_and_the_bridges_of_compose(host: Host) -> None:
    add_devices(host, "docker0", "docker_gwbridge", _COMPOSE_BRIDGE)
    shell(host, f"iptables -N DOCKER; iptables -A FORWARD -o {_COMPOSE_BRIDGE} -j DOCKER")
    call_in(host.namespace, lambda: ensure_rules(FirewallFacts(dns_listen_address="172.17.0.1")))
    drop_by_default(host, "input")
    (finding,) = diagnose(host, "dns")
    assert finding.verdict is Verdict.FAILURE
    shell(host, "nft add rule inet own input iifname docker_gwbridge accept")
    (partly,) = diagnose(host, "dns")
    assert partly.message.endswith(f"53/udp, 53/tcp on {_COMPOSE_BRIDGE}")
    shell(host, str(finding.fix))
    assert [finding.verdict for finding in diagnose(host, "dns")] == [Verdict.OK]


def test_forwarding_is_a_warning_unless_dockers_own_containers_are_stopped_too(host: Host) -> None:
    def judge() -> Verdict:
        (finding,) = diagnose(host, "forward")
        assert not str(finding.fix).partition("#")[0]
        return finding.verdict

    add_devices(host, "docker0", "docker_gwbridge")
    for program in ("iptables-nft", "iptables-legacy"):  # as Docker 28 adds for each container
        shell(host, f"{program} -t raw -A PREROUTING -d 172.18.0.2 ! -i docker_gwbridge -j DROP")
    drop_by_default(host, "forward")
    assert judge() is Verdict.NOTE
    shell(host, "nft add rule inet own forward iifname docker0 accept")
    assert judge() is Verdict.WARNING
    shell(host, "nft add rule inet own forward iifname docker_gwbridge accept")
    assert judge() is Verdict.OK
    (finding,) = diagnose(host, "forward")
    assert "the filter rules allow HTTPS from docker_gwbridge to 192.0.2.1" in finding.message
    shell(host, "iptables -t nat -N DOCKER; iptables -P FORWARD DROP")
    (finding,) = diagnose(host, "forward")
    assert finding.verdict is Verdict.WARNING and "restart docker" in decided(finding.fix)
