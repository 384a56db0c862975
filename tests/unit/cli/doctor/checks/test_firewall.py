from __future__ import annotations

from dataclasses import replace

import pytest

from tests.advice import decided, fill_in
from tests.unit.cli.doctor.checks.support import list_problems
from weave_cli.base.fixes import Safe, paste
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.firewall_state import FirewallState
from weave_cli.diagnosis.findings import Verdict
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeProbe, DroppingChain, PortProbe

_FIREWALL = FirewallState(
    backend="iptables-nft",
    docker_backends=("iptables-nft",),
    repairs=(),
    listing=("-P INPUT ACCEPT", "-A FORWARD -j WEAVE-FORWARD", "-A INPUT -j WEAVE-INPUT"),
    ports=(("tcp", 6783), ("udp", 6783), ("udp", 6784)),
    router_runs=True,
    has_bridge=True,
    resume=paste(Safe.RESUME),
    bridge_probe=BridgeProbe(passes=True),
    port_probe=PortProbe("eth0", ()),
    peers=("192.0.2.7", "192.0.2.8"),
    is_encrypted=True,
)

#: What Docker leaves in iptables when its firewall-backend is changed to nftables.
_CHANGED_BACKEND = replace(
    _FIREWALL,
    nftables_bridges=("docker0",),
    listing=("-P INPUT ACCEPT", "-P FORWARD DROP", "-N DOCKER-USER", "-A FORWARD -j DOCKER-USER"),
)

_BOTH_BACKENDS = replace(_CHANGED_BACKEND, listing=("-P FORWARD DROP", "-A FORWARD -j DOCKER-FORWARD"))

_UFW = ("-N ufw-user-input", "-A ufw-before-input -j ufw-user-input")

_HIGH_PORTS = "-A OUTPUT -p tcp -m tcp --dport 1024:65535 -j DROP"

_DISPLACED = ("*filter", "-D FORWARD -j WEAVE-FORWARD", "-I FORWARD 1 -j WEAVE-FORWARD", "COMMIT")


def listing(*rules: str, policy: str = "ACCEPT") -> FirewallState:
    return replace(_FIREWALL, listing=(f"-P INPUT {policy}", *rules))


def blocking(
    port: int, *rules: str, policy: str = "ACCEPT", dropping_chain: DroppingChain | None = None
) -> FirewallState:
    """A firewall that drops packets to this UDP port."""
    probe = PortProbe("eth0", (BlockedPort(("udp", port), dropping_chain),), other="192.0.2.7")
    return replace(listing(*rules, policy=policy), port_probe=probe)


def blocking_dns(bridge: str, protocol: str) -> FirewallState:
    probe = PortProbe(bridge, (BlockedPort((protocol, 53), None),), own="172.17.0.1")
    return replace(_FIREWALL, dns_probes=(probe,))


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (_FIREWALL, []),
        (replace(_FIREWALL, lan_bridges=("br0",)), ["firewall.policy note"]),
        (
            replace(_FIREWALL, docker_backends=("iptables-nft", "iptables-legacy")),
            ["firewall.backend warning"],
        ),
        (_CHANGED_BACKEND, ["firewall.forward warning"]),
        (replace(_CHANGED_BACKEND, nftables_bridges=()), []),
        (_BOTH_BACKENDS, ["firewall.backend note"]),
        (replace(_BOTH_BACKENDS, docker_firewall="iptables"), ["firewall.backend warning"]),
        (replace(_BOTH_BACKENDS, docker_firewall="nftables"), ["firewall.backend warning"]),
        (replace(_CHANGED_BACKEND, listing=("-P FORWARD ACCEPT", "-N DOCKER-USER")), []),
        (
            replace(_CHANGED_BACKEND, listing=("-P FORWARD DROP", "-A FORWARD -o docker_gwbridge -j ACCEPT")),
            [],
        ),
        (replace(_FIREWALL, repairs=("*filter", "-A WEAVE-FORWARD -j X")), ["firewall.rules failure"]),
        (
            replace(_FIREWALL, repairs=("*filter", "-I FORWARD 1 -j WEAVE-FORWARD", "COMMIT")),
            ["firewall.rules failure"],
        ),
        (replace(_FIREWALL, repairs=_DISPLACED), ["firewall.rules note"]),
        (replace(_FIREWALL, repairs=_DISPLACED, router_runs=False), ["firewall.rules warning"]),
        (
            replace(_FIREWALL, repairs=("-A WEAVE-FORWARD -j X",), router_runs=False, has_bridge=False),
            [],
        ),
        (blocking(6784, "-A INPUT -p udp -m udp --dport 6784 -j DROP"), ["firewall.ports failure"]),
        (listing("-A INPUT -s 10.9.9.9 -p udp -m udp --dport 6784 -j DROP"), []),  # packets get through
        (replace(listing(_HIGH_PORTS), port_probe=None), ["firewall.ports failure"]),
        (
            replace(listing("-A OUTPUT -p tcp -m tcp --dport 6783 -j ACCEPT", _HIGH_PORTS), port_probe=None),
            [],
        ),
        (listing(_HIGH_PORTS), []),  # packets get through
        (
            replace(listing("-A INPUT -p udp -m multiport --dports 53,6783,6784 -j DROP"), port_probe=None),
            ["firewall.ports failure"] * 2,
        ),
        (listing("-A INPUT -p udp -m udp --dport 6784 -j ACCEPT"), []),
        (listing("-A INPUT -p udp -m udp --dport 53 -j DROP"), []),
        (listing("-A WEAVE-INPUT -i docker0 -p udp -m udp --dport 6784 -j DROP"), []),
        (replace(_FIREWALL, bridge_probe=BridgeProbe(passes=False)), ["firewall.bridge failure"]),
        (replace(_FIREWALL, bridge_probe=None), []),
        (replace(_FIREWALL, dns_probes=(PortProbe("docker_gwbridge", ()),)), []),
        (blocking_dns("docker_gwbridge", "udp"), ["firewall.dns failure"]),
        (blocking_dns("docker_gwbridge", "tcp"), ["firewall.dns note"]),
        (blocking_dns("br-1", "udp"), ["firewall.dns note"]),
        (replace(blocking_dns("br-1", "udp"), is_default_dns=True), ["firewall.dns warning"]),
        (blocking(6783, policy="DROP"), ["firewall.policy warning"]),
        (listing(policy="DROP"), []),  # some rule lets them through
        (replace(_FIREWALL, port_probe=None, probe_error="program nft not found"), ["firewall.ports note"]),
    ],
)
def test_firewall(state: FirewallState, expected: list[str]) -> None:
    assert list_problems(check_firewall(state)) == expected


@pytest.mark.parametrize(("source", "exception"), [("", ""), (" ! -s 10.0.0.0/8", " -s 192.0.2.7")])
def test_blocking_rule_gets_an_exception_just_ahead_of_it(source: str, exception: str) -> None:
    state = blocking(6784, "-A INPUT -j bans", f"-A INPUT{source} -p udp -m udp --dport 6784 -j DROP")
    (finding,) = (entry for entry in check_firewall(state) if entry.verdict is Verdict.FAILURE)
    assert str(finding.fix).startswith(f"iptables-nft -I INPUT 2{exception} -p udp --dport 6784 -j ACCEPT  #")


@pytest.mark.parametrize(
    "rule",
    [
        '-p tcp -m comment --comment "was --dport ssh" -j DROP',
        '-p tcp -m comment --comment "\\" --dport 6783 " -j DROP',
        '-p tcp -m tcp --dport 6783 -j LOG --log-prefix "not -j DROP"',
        "-p tcp -m tcp ! --dport 6783 -j DROP",
    ],
)
def test_text_in_a_rule_is_not_an_option(rule: str) -> None:
    assert list_problems(check_firewall(replace(listing(f"-A INPUT {rule}"), port_probe=None))) == []


def test_no_fix_weakens_the_firewall() -> None:
    forward, reverse_path = (
        finding.fix
        for finding in check_firewall(replace(_CHANGED_BACKEND, drops_bridged_ipv6=True))
        if finding.fix
    )
    assert "-A FORWARD -i docker0 -j ACCEPT" in decided(forward) and " -P " not in decided(forward)
    assert str(forward).startswith("#") and str(reverse_path).startswith("#")


@pytest.mark.parametrize("docker_firewall", ["iptables", "nftables", ""])
def test_dockers_table_may_be_deleted_only_if_docker_says_that_it_uses_iptables(docker_firewall: str) -> None:
    findings = check_firewall(replace(_BOTH_BACKENDS, docker_firewall=docker_firewall))
    fix = "".join(str(finding.fix) for finding in findings)
    assert ("nft delete table" in fix) == (docker_firewall == "iptables")
    assert not fix.partition("#")[0]


def test_docker_may_have_no_iptables_rules() -> None:
    """This is the case with firewall-backend=nftables."""
    finding = next(iter(check_firewall(replace(_FIREWALL, backend="iptables", docker_backends=()))))
    assert (finding.code, finding.message) == ("firewall.backend", "rules are created with iptables")


_IPTABLES = DroppingChain("ip", "filter", "INPUT", "INPUT", is_policy=True)

_FIREWALLD = DroppingChain("inet", "firewalld", "filter_INPUT", "filter_INPUT")


@pytest.mark.parametrize(
    ("state", "command"),
    [
        (
            blocking(6784, dropping_chain=_IPTABLES),
            "iptables-nft -t filter -I INPUT -p udp --dport 6784 -j ACCEPT",
        ),
        (blocking(6784), "iptables-legacy -I INPUT -p udp --dport 6784 -j ACCEPT"),
        (blocking(6784, *_UFW, dropping_chain=_IPTABLES), "ufw allow 6784/udp"),
        (
            blocking(6784, "-N ufw-before-input", "-A INPUT -j ufw-before-input", dropping_chain=_IPTABLES),
            "iptables-nft -t filter -I INPUT -p udp --dport 6784 -j ACCEPT",
        ),
        (
            blocking(6784, *_UFW, dropping_chain=DroppingChain("ip", "filter", "INPUT", "provider")),
            "iptables-nft -t filter -I INPUT -p udp --dport 6784 -j ACCEPT",
        ),
        (
            replace(blocking(6784, dropping_chain=_FIREWALLD), zones={"eth0": "public"}),
            "firewall-cmd --permanent --zone=public --add-port=6784/udp;"
            " firewall-cmd --zone=public --add-port=6784/udp",
        ),
        (
            blocking(6784, *_UFW, dropping_chain=DroppingChain("inet", "mine", "input", "more")),
            "nft insert rule inet mine input 'udp dport 6784 accept'"
            "  # also add it to /etc/nftables.conf to make it permanent",
        ),
    ],
)
def test_ports_are_opened_in_the_firewall_that_blocks_them(state: FirewallState, command: str) -> None:
    (finding,) = (entry for entry in check_firewall(state) if entry.verdict is Verdict.WARNING)
    fix, reminder, _ = str(finding.fix).partition("  # lasts until a reboot")
    assert fix == command
    assert bool(reminder) == command.startswith("iptables")


@pytest.mark.parametrize(
    ("state", "rule"),
    [
        (blocking(6784, dropping_chain=_IPTABLES), "-I INPUT -s {} -p udp"),
        (blocking(6784, "-A INPUT -p udp -m udp --dport 6784 -j DROP"), "-I INPUT 1 -s {} -p udp"),
        (blocking(6784, *_UFW), "ufw allow from {} to any port 6784 proto udp"),
        (blocking(6784, *_UFW, "-A ufw-user-input -p udp --dport 6784 -j DROP"), "in on eth0 from {} to any"),
        (blocking(6784, dropping_chain=_FIREWALLD), "family=ipv4 source address={} port port=6784"),
        (blocking(6784, dropping_chain=DroppingChain("inet", "mine", "in", "in")), "ip saddr {{ {} }} udp"),
    ],
)
def test_without_encryption_a_rule_names_its_source(state: FirewallState, rule: str) -> None:
    def find_fix(**changes: object) -> str:
        (fix,) = (finding.fix for finding in check_firewall(replace(state, **changes)) if finding.fix)
        return str(fix)

    known = find_fix(is_encrypted=False, peers=("192.0.2.7",))
    assert rule.format("192.0.2.7") in known and not known.startswith("#")
    unknown = find_fix(is_encrypted=False, peers=())
    assert unknown.startswith("#") and fill_in(unknown, "192.0.2.7") == known
    assert "192.0.2.8" in find_fix(is_encrypted=False)
    assert rule.format("10.9.0.0/16") in find_fix(trusted={("udp", 6784): ("10.9.0.0/16",)})
