"""Commands recover a stopped router's settings from its rules, so rewording a rule could weaken a guard."""

from __future__ import annotations

from dataclasses import fields, replace

import pytest
from hypothesis import given, settings

from tests.unit.host.firewall.random_facts import (
    KNOWN_TO_COMMANDS,
    LOST,
    RECORDED,
    as_known_to_commands,
    firewall_facts,
)
from weave_cli.host.firewall.chains import wanted_chains
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.recorded_facts import (
    has_gateway_guard,
    is_masqueraded,
    masquerades_dnat,
    read_admitted,
    read_sleeve_senders,
    with_router_facts,
)
from weave_cli.host.firewall.rules import FILTER, NAT
from weave_cli.net.addresses import Cidr6, parse_trusted_subnets


def list_rules(facts: FirewallFacts, table: str = FILTER, *, ipv6: bool = False) -> list[str]:
    """Imitate `iptables -S`. tests/kernel/firewall/test_recorded_facts.py uses the real program."""
    chains = (chain for chain in wanted_chains(facts, ipv6=ipv6) if chain.table == table)
    return [f"-A {chain.name} {rule}" for chain in chains for rule in chain.rules]


def test_every_fact_is_covered() -> None:
    assert {field.name for field in fields(FirewallFacts)} == {*RECORDED, *KNOWN_TO_COMMANDS, *LOST}


@given(firewall_facts(**LOST))
@settings(max_examples=300, deadline=None)
def test_recovered_facts_give_the_same_rules_except_those_for_a_running_router(facts: FirewallFacts) -> None:
    listings = list_rules(facts), list_rules(facts, ipv6=True)
    recovered = with_router_facts(as_known_to_commands(facts), *listings)
    for ipv6 in (False, True):
        expected = tuple(
            chain
            for chain in wanted_chains(replace(facts, sleeve_senders=()), ipv6=ipv6)
            if chain.name not in ("WEAVE-DNS", "WEAVE-DNS-OUT")
        )
        assert wanted_chains(recovered, ipv6=ipv6) == expected


@pytest.mark.parametrize("trusted", ["", "10.0.0.0/8,2001:db8::/48", "2001:db8::/48"])
def test_a_host_without_ipv6_rules_keeps_its_ipv4_rules(trusted: str) -> None:
    facts = FirewallFacts(clear_sources=parse_trusted_subnets(trusted))
    assert wanted_chains(with_router_facts(FirewallFacts(), list_rules(facts))) == wanted_chains(facts)


@given(firewall_facts())
@settings(deadline=None)
def test_the_state_of_the_host_is_recovered(facts: FirewallFacts) -> None:
    exposures = [exposure for exposure in facts.exposures if not isinstance(exposure.cidr, Cidr6)]
    masqueraded = {exposure.subnet for exposure in exposures if exposure.masquerades}
    nat = list_rules(facts, NAT)
    assert {exposure.subnet for exposure in exposures if is_masqueraded(exposure.subnet, nat)} == masqueraded
    assert masquerades_dnat(nat) == (bool(exposures) and not facts.filters_bridges)
    assert has_gateway_guard(list_rules(facts)) == facts.guards_gateway
    for exposure in facts.exposures:
        ipv6 = isinstance(exposure.cidr, Cidr6)
        sources = {
            cidr for other in facts.exposures if other.subnet == exposure.subnet for cidr in other.allow_from
        }
        recovered = read_admitted(exposure.subnet, list_rules(facts, ipv6=ipv6))
        assert set(recovered) == {cidr for cidr in sources if isinstance(cidr, Cidr6) == ipv6}


def test_doctor_recovers_the_exceptions_for_sleeve() -> None:
    senders = (("203.0.113.9", 40000), ("2001:db8::9", 6783))
    facts = FirewallFacts(peer_sources=parse_trusted_subnets("10.0.0.0/8,fd00::/8"), sleeve_senders=senders)
    assert read_sleeve_senders([*list_rules(facts), *list_rules(facts, ipv6=True)]) == senders


def test_chains_that_a_failed_upgrade_has_left_behind_are_ignored() -> None:
    subnets = parse_trusted_subnets("10.48.0.0/24")
    listing = list_rules(FirewallFacts(network_subnets=subnets, peer_sources=subnets))
    recovered = with_router_facts(FirewallFacts(), listing)
    assert recovered.network_subnets == recovered.peer_sources == subnets
    without_jumps = [line for line in listing if not line.endswith((" -j WEAVE-STRAY", " -j WEAVE-PEERS"))]
    recovered = with_router_facts(FirewallFacts(), without_jumps)
    assert recovered.network_subnets == recovered.peer_sources == ()
