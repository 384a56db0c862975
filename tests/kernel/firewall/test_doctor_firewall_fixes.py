"""Doctor judges a rule by what happens to packets, and its fixes keep the operator's rules."""

from __future__ import annotations

import subprocess

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.diagnosis.findings import Finding, Verdict

pytestmark = pytest.mark.kernel

PEER = "10.8.0.1"
ESTABLISHED = "-A OUTPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT"
DROP_HIGH_PORTS = "-A OUTPUT -p tcp --dport 1024:65535 -j DROP"


def shell(host: Host, command: str) -> str:
    arguments = ["ip", "netns", "exec", host.namespace, "sh", "-ec", command]
    return subprocess.run(arguments, check=True, capture_output=True, text=True).stdout


def make_host(underlay: Underlay, rules: list[str]) -> Host:
    host = underlay.host()
    shell(host, "; ".join(f"iptables -w {rule}" for rule in rules))
    return host


def find_problems(host: Host, peers: tuple[str, ...] = (PEER,)) -> list[Finding]:
    report = mesh_report(len(peers) + 1, is_encrypted=False)
    for connection, peer in zip(report["Router"]["Connections"], peers, strict=True):
        connection["Address"] = f"{peer}:6783"
        connection["Outbound"] = False  # so that this host needs its ports
    context = CheckContext(settings=read_settings({}), report=report)
    findings = call_in(host.namespace, lambda: list(check_firewall(read_firewall(context))))
    on_ports = (finding for finding in findings if finding.code in ("firewall.ports", "firewall.policy"))
    return [finding for finding in on_ports if finding.verdict is not Verdict.OK]


@pytest.mark.parametrize(
    "rules",
    [
        [ESTABLISHED, "-A OUTPUT -p tcp --dport 6783 -j ACCEPT", DROP_HIGH_PORTS],
        ["-A OUTPUT -p udp --dport 6783:6784 -j ACCEPT", "-A OUTPUT -p udp --dport 1024:65535 -j DROP"],
        ["-N mine", "-A mine -j ACCEPT", "-A OUTPUT -o eth0 -j mine", DROP_HIGH_PORTS],
        ["-A OUTPUT -p udp --dport 6783 -m owner --uid-owner 1000 -j DROP"],
        ["-A INPUT -p tcp -m comment --comment 'was --dport ssh' -s 192.0.2.9 -j DROP"],
    ],
    ids=["tcp", "udp", "chain", "user", "comment"],
)
def test_rules_that_let_the_ports_through_are_not_reported(underlay: Underlay, rules: list[str]) -> None:
    assert find_problems(make_host(underlay, rules)) == []


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        (["-A INPUT -p udp --dport 6000:7000 -j DROP"], "INPUT blocks UDP port 6784"),
        (["-A INPUT ! -s 192.0.2.0/24 -p tcp --dport 6783 -j REJECT"], "INPUT blocks TCP port 6783"),
        ([ESTABLISHED, DROP_HIGH_PORTS], "OUTPUT blocks TCP port 6783"),
        (["-A OUTPUT -p tcp --dport 6783 -j ACCEPT", DROP_HIGH_PORTS], "blocks replies from TCP port 6783"),
        (["-A INPUT -s 192.0.2.9 -p udp --dport 6783 -j DROP", "-P INPUT DROP"], "from other hosts"),
    ],
    ids=["range", "allow-list", "outgoing", "replies", "policy"],
)
def test_fixes_open_the_ports_and_keep_all_rules(underlay: Underlay, rules: list[str], message: str) -> None:
    host = make_host(underlay, rules)
    before = shell(host, "iptables -w -S").splitlines()
    problems = find_problems(host)
    assert any(message in finding.message for finding in problems), problems
    for finding in problems:
        shell(host, str(finding.fix))
    assert find_problems(host) == []
    after = shell(host, "iptables -w -S").splitlines()
    assert [rule for rule in after if rule in before] == before
    assert all("port 678" in rule for rule in after if rule not in before)
    assert all(f" {PEER}/32 " in rule for rule in after if rule not in before and "-A INPUT" in rule)


@pytest.mark.parametrize("peers", [(), (PEER,), ("[fd00:8::1]",)], ids=["away", "ipv4", "ipv6"])
def test_no_fix_widens_an_allowlist(underlay: Underlay, peers: tuple[str, ...]) -> None:
    host = underlay.host()
    host.add_ipv6()
    shell(host, "ip -6 route replace default dev eth0")
    for program, peer in (("iptables", PEER), ("ip6tables", "fd00:8::1")):
        shell(host, f"{program} -w -A INPUT -s {peer} -j ACCEPT; {program} -w -P INPUT DROP")
    shell(host, "ip6tables -w -A INPUT -p icmpv6 -j ACCEPT")
    before = shell(host, "iptables -w -S; ip6tables -w -S")
    problems = find_problems(host, peers)
    for finding in problems:
        shell(host, str(finding.fix))
    assert shell(host, "iptables -w -S; ip6tables -w -S") == before
    # Only a host that knows no peer needs a rule, and for IPv4. The other family gets a note.
    assert [bool(finding.fix) for finding in problems] == ([False] if peers else [True, False])
