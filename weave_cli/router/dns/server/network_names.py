"""Answers for the servers that belong to one network: inside it, or at the host's address on it. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import repeat

from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName
from weave_cli.router.dns.server.responses import (
    DnsResponder,
    NameSource,
    PreparedResponses,
    Unanswered,
    refuse_recursion,
)


class NetworkNames:
    """Implements NameSource with only the addresses in the network's subnets."""

    def __init__(self, names: NameSource, subnets: Sequence[Cidr]) -> None:
        self._names = names
        self._subnets = subnets

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        # Every container has an IPv4 address, so those decide whether the name exists here.
        resolution = self._names.resolve(question._replace(ipv6=False), find_client)
        if not any(map(self._contains, resolution.addresses or ())):
            return resolution._replace(addresses=None)
        if question.ipv6 is not False:
            resolution = self._names.resolve(question, find_client)
        return Resolution(list(filter(self._contains, resolution.addresses or ())))

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        return self._names.reverse(address, find_client) if self._contains(address) else ReverseName(None)

    def _contains(self, address: int) -> bool:
        return any(address in subnet.network for subnet in self._subnets)


class AuthoritativeResponder(DnsResponder):
    """Refuses the queries that only an upstream server could answer."""

    def prepare(
        self, packet: bytes, *, over_udp: bool, find_client: Callable[[], Client], is_denied: bool = False
    ) -> PreparedResponses | Unanswered:
        prepared = super().prepare(packet, over_udp=over_udp, find_client=find_client, is_denied=is_denied)
        if prepared is not Unanswered.ASK_UPSTREAM:
            return prepared
        body = refuse_recursion(packet, prepared)[2:]
        return PreparedResponses(bodies=repeat(body), size=len(body))
