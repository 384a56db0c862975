"""The addresses that a container gets for a name depend on its networks and on those of the mesh."""

from __future__ import annotations

import random

import dns.message

from tests.fakes.directory import FakeDirectory
from tests.fakes.names import lookup, make_resolver
from tests.unit.router.dns.registry_harness import NOW, OTHER, THIRD, US, entry, make_harness
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.registry.filters import Subnets
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses

AUTOMATIC, SHOP = parse_cidr("10.32.0.0/12"), parse_cidr("10.40.1.0/24")
ON_WEAVE, ON_SHOP = parse_address("10.32.0.5"), parse_address("10.40.1.5")


def _ask(registry: NameRegistry, name: str, subnets: Subnets) -> list[str]:
    """What a container in these subnets gets from weaveDNS."""
    answerer = DnsResponder(
        make_resolver(registry), domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: True
    )
    query = dns.message.make_query(name, "A").to_wire()
    ready = answerer.prepare(query, over_udp=True, find_client=lambda: Client(subnets))
    assert isinstance(ready, PreparedResponses)
    response = dns.message.from_wire(query[:2] + next(ready.bodies))
    return sorted(str(data) for rrset in response.answer for data in rrset)


def test_unresponsive_host_does_not_cause_addresses_on_other_networks_to_be_served() -> None:
    """The client cannot reach those, whereas a busy host will soon respond again."""
    harness = make_harness()
    harness.gossip(entry(origin=OTHER, address=ON_WEAVE), entry(origin=THIRD, address=ON_SHOP))
    harness.registry.set_isolated_subnets([SHOP])
    harness.registry.set_silent(frozenset({OTHER}))
    assert _ask(harness.registry, "web.weave.local.", (AUTOMATIC,)) == ["10.32.0.5"]
    assert _ask(harness.registry, "web.weave.local.", ()) == ["10.40.1.5"]


def test_local_network_with_the_automatic_subnet_hides_no_names() -> None:
    """Such a network results from `docker network create --driver weave --ipam-driver weave`."""
    directory = FakeDirectory({US: "one", OTHER: "two"})
    harness = make_harness()
    harness.registry = NameRegistry(
        name=US, domain="weave.local.", directory=directory, default_subnet=AUTOMATIC
    )
    harness.registry.channel = harness.channel
    harness.gossip(entry(origin=OTHER, address=ON_WEAVE))
    harness.registry.add("web.weave.local.", "c2", ON_WEAVE + 1, NOW, local_subnet=AUTOMATIC)
    assert lookup(harness.registry, "web.weave.local.", (AUTOMATIC,)) == [ON_WEAVE, ON_WEAVE + 1]
