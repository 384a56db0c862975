"""The router's settings survive the round trip through the real `iptables -S`."""

from __future__ import annotations

import pytest
from hypothesis import given, settings

from tests.kernel.harness.firewall_setup import BACKENDS
from tests.kernel.harness.namespaces import Underlay, call_in
from tests.unit.host.firewall.random_facts import as_known_to_commands, firewall_facts
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import for_ipv6, list_rules
from weave_cli.host.firewall.own_rules import apply_rules
from weave_cli.host.firewall.recorded_facts import with_router_facts


@pytest.mark.parametrize("backend", BACKENDS)
def test_recovered_facts_change_no_rule(underlay: Underlay, backend: str) -> None:
    programs = (backend, for_ipv6(backend))

    @given(firewall_facts())
    @settings(max_examples=25, deadline=None)
    def check(facts: FirewallFacts) -> None:
        for program in programs:
            apply_rules(program, facts)
        recovered = with_router_facts(as_known_to_commands(facts), *map(list_rules, programs))
        assert [program for program in programs if apply_rules(program, recovered)] == []

    call_in(underlay.host().namespace, check)
