"""Another program has added a rule with nft to a table of iptables-nft, which iptables then cannot list."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.kernel.harness.firewall_setup import add_docker_rules
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.lab.helpers.firewalls import find_nft
from weave_cli.host.firewall import iptables, own_rules
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.iptables import LEGACY, NFT
from weave_cli.net.addresses import parse_any_cidr

_EXPOSED = FirewallFacts(
    exposures=(Exposure(parse_any_cidr("10.32.0.1/12")), Exposure(parse_any_cidr("fd00::1/64")))
)
#: iptables calls the first incompatible, and fails to parse the second.
_NATIVE_RULES = ("ct state invalid drop", "meta mark set 0x00000001")


@pytest.fixture
def host(underlay: Underlay) -> Host:
    host = underlay.host()
    for program in (NFT, iptables.for_ipv6(NFT)):
        add_docker_rules(host, program)
        host.run(f"{program} -A INPUT -i lo -j ACCEPT")
        host.run(f"{program} -t nat -A POSTROUTING -o eth0 -j MASQUERADE")
    return host


def nft(host: Host, command: str) -> str:
    return host.run(f"{find_nft()} --stateless {command}")


def list_chain(host: Host, chain: str) -> list[str]:
    lines = nft(host, f"list chain {chain}").replace("counter ", "").splitlines()
    return [line.strip() for line in lines[3:-2]]


@pytest.mark.parametrize("family", ["ip", "ip6"])
@pytest.mark.parametrize("rule", _NATIVE_RULES)
def test_rules_are_added_kept_in_order_and_removed(host: Host, family: str, rule: str) -> None:
    ipv6 = family == "ip6"
    forward = f"{family} filter FORWARD"

    def ensure(facts: FirewallFacts = _EXPOSED) -> None:
        def repair() -> list[bool]:
            return [own_rules.ensure_rules(facts, ipv6=ipv6) for _ in range(2)]

        assert call_in(host.namespace, repair) == [True, False]

    for chain in ("filter INPUT", "filter FORWARD", "nat POSTROUTING"):
        nft(host, f"insert rule {family} {chain} {rule}")
    for ending in ("limit rate 1/second log", "reject"):
        nft(host, f"add rule {forward} {ending}")
    before = nft(host, "list ruleset")
    *theirs, log, reject = list_chain(host, forward)

    ensure()
    assert list_chain(host, forward) == ["jump WEAVE-FORWARD", *theirs, "jump WEAVE-ROUTED", log, reject]
    assert list_chain(host, f"{family} nat POSTROUTING")[-1] == "jump WEAVE"
    assert call_in(host.namespace, iptables.find_docker_backends) == [NFT]
    assert {"filter/WEAVE-INPUT", "nat/WEAVE"} <= set(call_in(host.namespace, own_rules.list_our_chains))

    nft(host, f"insert rule {forward} {rule}")
    nft(host, f"insert rule {forward} jump WEAVE-ROUTED")
    nft(host, f"add rule {family} filter WEAVE-INPUT {rule}")
    ensure()
    assert list_chain(host, forward) == [
        *("jump WEAVE-FORWARD", rule, *theirs),
        *("jump WEAVE-ROUTED", log, reject),
    ]
    assert rule not in list_chain(host, f"{family} filter WEAVE-INPUT")

    ensure(replace(_EXPOSED, exposures=()))
    assert "WEAVE-ROUTED" not in nft(host, "list ruleset")

    call_in(host.namespace, own_rules.remove_rules)
    after = nft(host, "list ruleset")
    assert "WEAVE" not in after
    assert list_chain(host, forward) == [rule, *theirs, log, reject]
    assert after.count(rule) == before.count(rule) + 1


def test_only_the_chain_with_such_a_rule_is_unknown(host: Host) -> None:
    host.run("ip link add shop0 type bridge")
    host.run(f"{NFT} -N DOCKER-BRIDGE")
    host.run(f"{NFT} -N DOCKER")
    host.run(f"{NFT} -A DOCKER-BRIDGE -o shop0 -j DOCKER")
    nft(host, "add rule ip filter FORWARD ct state new jump DOCKER-BRIDGE")
    nft(host, "add rule ip filter FORWARD ct state invalid drop")
    call_in(host.namespace, lambda: own_rules.ensure_rules(FirewallFacts()))
    listing = call_in(host.namespace, lambda: iptables.list_rules(NFT))
    assert [line for line in listing if " FORWARD " in line] == [
        "-P FORWARD DROP",
        "-A FORWARD -j WEAVE-FORWARD",
        "-A FORWARD -j DOCKER-USER",
        "-A FORWARD --unknown -j DOCKER-BRIDGE",
        "-A FORWARD --unknown",
    ]
    assert "-A WEAVE-FROM-CONTAINERS -i shop0 -j WEAVE-MESH-PORTS" in listing
    assert call_in(host.namespace, lambda: own_rules.find_repairs(FirewallFacts(), NFT)) == []


@pytest.mark.parametrize("comment", ["", "comment blocklist"])
def test_a_drop_by_a_set_is_not_the_chains_policy(host: Host, comment: str) -> None:
    nft(host, "add set ip filter blocked { type ipv4_addr ; }")
    nft(host, f"add rule ip filter FORWARD ip saddr @blocked drop {comment}")
    host.run(f"{NFT} -A FORWARD -j DROP")
    *theirs, policy = list_chain(host, "ip filter FORWARD")
    assert call_in(host.namespace, lambda: [own_rules.ensure_rules(_EXPOSED) for _ in range(2)]) == [
        True,
        False,
    ]
    assert list_chain(host, "ip filter FORWARD")[1:] == [*theirs, "jump WEAVE-ROUTED", policy]


def test_a_chain_may_have_a_name_that_is_too_long_for_iptables(host: Host) -> None:
    chain = "ip filter allow_from_the_management_network"
    nft(host, f"add chain {chain}")
    nft(host, f"add rule {chain} {_NATIVE_RULES[0]}")
    call_in(host.namespace, lambda: own_rules.ensure_rules(FirewallFacts()))
    assert list_chain(host, "ip filter FORWARD")[0] == "jump WEAVE-FORWARD"
    call_in(host.namespace, own_rules.remove_rules)
    assert "WEAVE" not in nft(host, "list ruleset")


@pytest.mark.parametrize("has_our_rules", [False, True])
def test_such_a_rule_does_not_move_us_to_the_other_backend(host: Host, has_our_rules: bool) -> None:
    if has_our_rules:
        call_in(host.namespace, lambda: own_rules.ensure_rules(FirewallFacts()))
    nft(host, f"insert rule ip filter INPUT {_NATIVE_RULES[0]}")
    add_docker_rules(host, LEGACY)
    assert call_in(host.namespace, iptables.find_backend) == (NFT if has_our_rules else LEGACY)
