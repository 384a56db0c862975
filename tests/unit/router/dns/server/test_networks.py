"""Which addresses of a name a container gets depends on its networks, and on those of the mesh."""

from __future__ import annotations

import random
from pathlib import Path

import dns.message

from tests.fakes.directory import FakeDirectory
from tests.unit.router.dns.registry.test_registry import NOW, OTHER, THIRD, US, bench, entry
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.assembly import Router
from weave_cli.router.dns.registry.reachability import Subnets
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.server.answers import Answerer, Ready
from weave_cli.router.networks.definitions import Definition
from weave_cli.router.options import parse_options

AUTOMATIC, SHOP = parse_cidr("10.32.0.0/12"), parse_cidr("10.40.1.0/24")
ON_WEAVE, ON_SHOP = parse_address("10.32.0.5"), parse_address("10.40.1.5")


def _ask(registry: NameRegistry, name: str, subnets: Subnets) -> list[str]:
    """What a container in these subnets gets from weaveDNS."""
    answerer = Answerer(registry, domain="weave.local.", ttl=1, rng=random.Random(1))
    query = dns.message.make_query(name, "A").to_wire()
    ready = answerer.prepare(query, is_limited=True, find_subnets=lambda: subnets)
    assert isinstance(ready, Ready)
    answer = dns.message.from_wire(query[:2] + next(ready.bodies))
    return sorted(str(data) for rrset in answer.answer for data in rrset)


def test_a_busy_host_does_not_lead_to_addresses_on_other_networks() -> None:
    """The client cannot reach these, but the busy host soon responds."""
    tested = bench()
    tested.gossip(entry(origin=OTHER, address=ON_WEAVE), entry(origin=THIRD, address=ON_SHOP))
    tested.registry.set_isolated_subnets([SHOP])
    tested.registry.set_silent(frozenset({OTHER}))
    assert _ask(tested.registry, "web.weave.local.", (AUTOMATIC,)) == ["10.32.0.5"]
    assert _ask(tested.registry, "web.weave.local.", ()) == ["10.40.1.5"]


def test_a_network_of_one_host_with_the_automatic_subnet_hides_no_names() -> None:
    """As 'docker network create --driver weave --ipam-driver weave' makes it."""
    directory = FakeDirectory({US: "one", OTHER: "two"})
    tested = bench()
    tested.registry = NameRegistry(
        name=US, domain="weave.local.", directory=directory, default_subnet=AUTOMATIC
    )
    tested.registry.channel = tested.channel
    tested.gossip(entry(origin=OTHER, address=ON_WEAVE))
    tested.registry.add("web.weave.local.", "c2", ON_WEAVE + 1, NOW, local_subnet=AUTOMATIC)
    assert tested.registry.lookup("web.weave.local.", (AUTOMATIC,)) == [ON_WEAVE, ON_WEAVE + 1]


def test_ready_answers_are_made_anew_when_a_network_is_made_or_removed(tmp_path: Path) -> None:
    options = ["--ipalloc-range=10.32.0.0/12", "--dns-listen-address=127.0.0.1:0", "--port=16783"]
    router = Router(parse_options([f"--state-dir={tmp_path}", *options]))
    registry = router._registry
    assert registry is not None
    try:
        registry.add("web.weave.local.", "c1", ON_WEAVE, NOW)
        registry.add("web.weave.local.", "c2", ON_SHOP, NOW)
        for is_removed, found in ((False, [ON_WEAVE]), (True, [ON_WEAVE, ON_SHOP])):
            before = registry.generation
            definition = Definition(version=0, subnet=str(SHOP), is_removed=is_removed)
            router._networks.define("shop", definition, NOW)
            assert registry.generation > before
            assert registry.lookup("web.weave.local.", (AUTOMATIC,)) == found
    finally:
        router._store.close()
