"""IPv6 peer addresses, subnets and firewall rules."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import join_host_port
from weave_cli.host.firewall.chains import wanted_chains
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.recorded_facts import with_router_facts
from weave_cli.net.addresses import parse_any_cidr, parse_cidr, parse_trusted_subnets, split_target
from weave_cli.net.ipv6 import (
    Ipv6Subnets,
    choose_address6,
    derive_address6,
    derive_subnet6,
    find_ipv4,
    parse_subnet6,
)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("2001:DB8:0::12", "[2001:db8::12]"),
        ("2001:db8::12:6783", "[2001:db8::12:6783]"),
        ("[2001:db8::12]", "[2001:db8::12]"),
        ("[2001:db8::12]:7000", "[2001:db8::12]:7000"),
        ("[fe80::1%eth0.5]:7000", "[fe80::1%eth0.5]:7000"),
        ("2001:db8::12%eth0", "[2001:db8::12]"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("cafe:7000", "cafe:7000"),
    ],
)
def test_peer_addresses_are_normalized(typed: str, meant: str) -> None:
    assert join_host_port(*split_target(typed)) == meant


@pytest.mark.parametrize("typed", ["[2001:db8::12", "2001:db8::12]:1", "2001:::1", "fe80::1", "[host]:1"])
def test_mistyped_peers_are_refused(typed: str) -> None:
    with pytest.raises(UsageError):
        split_target(typed)


def test_default_subnet_is_the_same_in_every_release() -> None:
    """Hosts of different releases derive it independently."""
    subnet = derive_subnet6(parse_cidr("10.32.0.7/12"))
    assert str(subnet) == "fd63:2b30:78d8:6163::/64"
    assert str(derive_address6(subnet, 0x0A200007)) == "fd63:2b30:78d8:6163:0:ea7e:a20:7/64"


def test_chosen_subnet_is_for_the_default_ipv4_subnet_only() -> None:
    default, chosen, other = parse_cidr("10.32.0.0/12"), parse_subnet6("fd00::/64"), parse_cidr("10.2.1.1/24")
    subnets = Ipv6Subnets(is_on=True, default=default, chosen=chosen)
    assert (subnets.find(), subnets.find(parse_cidr("10.40.0.1/12"))) == (chosen, chosen)
    assert subnets.find(other) == derive_subnet6(other)
    assert Ipv6Subnets(default=default).find() is None


@pytest.mark.parametrize("text", ["10.0.0.0/8", "fd00::1/64", "fe80::/64", "ff02::/16", "::/0", "fd00::/81"])
def test_unusable_subnets_are_refused(text: str) -> None:
    with pytest.raises(UsageError):
        parse_subnet6(text)


def test_random_address_is_never_a_derived_one_or_the_subnet() -> None:
    subnet = parse_any_cidr("fd00::/64")
    draws = iter([0, 0xEA7E0A200001, 5])
    address = choose_address6(subnet, lambda _: next(draws))
    assert address == subnet.address + 5 and find_ipv4(address) is None


def list_rules(facts: FirewallFacts, *, ipv6: bool) -> list[str]:
    return [f"-A {chain.name} {rule}" for chain in wanted_chains(facts, ipv6=ipv6) for rule in chain.rules]


@pytest.mark.parametrize("trusted", ["", "10.0.0.0/8", "2001:db8::/48", "10.0.0.0/8,::/0"])
def test_each_family_has_the_rules_for_its_trusted_subnets(trusted: str) -> None:
    facts = FirewallFacts(clear_sources=parse_trusted_subnets(trusted), dns_listen_address="172.17.0.1")
    rules, rules6 = list_rules(facts, ipv6=False), list_rules(facts, ipv6=True)
    assert "::" not in "".join(rules) and "." not in "".join(rules6)
    assert with_router_facts(FirewallFacts(), rules, rules6) == facts
