"""Names with IPv6 addresses: responses, and their separate gossip channel."""

from __future__ import annotations

import random
from ipaddress import ip_address

import dns.message
import dns.rcode
import pytest

from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.fakes.names import lookup, make_resolver
from tests.unit.router.dns.server.in_memory import ask, records_of
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_any_address
from weave_cli.router.dns.registry.gossip import decode_message
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, Unanswered

NOW = 1_700_000_000.0
DERIVED = "fd00::ea7e:a20:1"


def make_registry(name: int) -> NameRegistry:
    registry = NameRegistry(name=PeerName(name), domain="weave.local.", directory=AllPeersKnown())
    registry.channel = registry.ipv6.channel = NullChannel()
    return registry


@pytest.fixture
def registry() -> NameRegistry:
    registry = make_registry(1)
    for name, address in (("web", "10.32.0.1"), ("web", DERIVED), ("old", "10.32.0.2"), ("new", "fd00::3")):
        registry.add(f"{name}.weave.local.", name, parse_any_address(address), NOW)
    return registry


def make_answerer(registry: NameRegistry) -> DnsResponder:
    return DnsResponder(
        make_resolver(registry), domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: True
    )


@pytest.mark.parametrize(
    ("name", "kind", "records"),
    [
        ("web", "A", ["10.32.0.1"]),
        ("web", "AAAA", [DERIVED]),
        ("old", "AAAA", []),
        ("new", "A", []),
        (ip_address(DERIVED).reverse_pointer.upper(), "PTR", ["web.weave.local."]),
    ],
)
def test_each_type_has_its_addresses(
    registry: NameRegistry, name: str, kind: str, records: list[str]
) -> None:
    response = ask(name, kind, to=make_answerer(registry))
    assert (response.rcode(), records_of(response)) == (dns.rcode.NOERROR, records)


@pytest.mark.parametrize("name", [ip_address("fd00::9").reverse_pointer, "d.f.ip6.arpa", "x.ip6.arpa"])
def test_other_reverse_names_go_upstream(registry: NameRegistry, name: str) -> None:
    query = dns.message.make_query(name, "PTR").to_wire()
    assert (
        make_answerer(registry).prepare(query, over_udp=True, find_client=Client) is Unanswered.ASK_UPSTREAM
    )


def test_each_address_family_has_its_own_channel(registry: NameRegistry) -> None:
    state, state6 = (
        gossip.encode(NOW)
        for gossiper in (registry, registry.ipv6)
        if (gossip := gossiper.complete_state(NOW))
    )
    assert {entry.address for entry in decode_message(state)[1]} == {0x0A200001, 0x0A200002}
    other = make_registry(2)
    other.on_gossip(state, NOW)
    other.ipv6.on_gossip(state6, NOW)
    assert other.entries() == registry.entries()
    with pytest.raises(RemoteProtocolError):
        make_registry(3).ipv6.on_gossip(state, NOW)


def test_derived_address_is_removed_with_its_ipv4_address(registry: NameRegistry) -> None:
    registry.remove(address=parse_any_address("10.32.0.1"), now=NOW)
    assert lookup(registry, "web.weave.local.") == []
