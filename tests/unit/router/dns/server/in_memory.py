"""Queries an Answerer without sockets."""

from __future__ import annotations

import random
from typing import Any

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype

from tests.fakes.names import FakeNames
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses

ON_WEAVE = Client((parse_cidr("10.32.0.0/12"),), ("vethwl1",))
MANY_ADDRESSES: list[int] = [parse_address(f"10.40.0.{number}") for number in range(1, 61)]


def recorded_names() -> FakeNames:
    """The names that the recorded router had."""
    return FakeNames(
        addresses={
            "web.weave.local.": [parse_address("10.32.0.1")],
            "mixedcase.weave.local.": [parse_address("10.32.0.2")],
            "a.sub.weave.local.": [parse_address("10.32.0.3")],
            "many.weave.local.": MANY_ADDRESSES,
        },
        hostnames={parse_address("10.32.0.1"): "web.weave.local."},
    )


def make_answerer(
    names: FakeNames | None = None, *, seed: int = 1, domain: str = "weave.local."
) -> DnsResponder:
    return DnsResponder(
        names or recorded_names(), domain=domain, ttl=1, rng=random.Random(seed), is_complete=lambda: True
    )


def response_to(packet: bytes, *, over_udp: bool = True, to: DnsResponder | None = None) -> bytes:
    """The bytes of a response that must come from our own names."""
    ready = (to or make_answerer()).prepare(packet, over_udp=over_udp, find_client=lambda: ON_WEAVE)
    assert isinstance(ready, PreparedResponses)
    return packet[:2] + next(ready.bodies)


def ask(name: str, kind: str = "A", *, to: DnsResponder | None = None, over_udp: bool = True) -> Any:
    """Send a query built by dnspython, and return our response as dnspython parses it."""
    query = dns.message.make_query(name, kind)
    response = dns.message.from_wire(response_to(query.to_wire(), to=to, over_udp=over_udp))
    assert query.is_response(response)
    return response


def records_of(response: Any) -> list[str]:
    return [str(data) for rrset in response.answer for data in rrset]
