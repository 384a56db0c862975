"""The names of a host with `--only-networks`, on which no other host decides what a name means. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_limit import ListedNetwork, NetworkLimit
from weave_cli.router.dns.records.resolver import NameResolver
from weave_cli.router.dns.records.table import RecordTable, fold_relative
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution

#: The server forwards a short name only for a client that is on none of weave's networks.
_FORWARD: Final = Resolution(None, Client(subnets=(Cidr(0, 0),)))


class LimitedResolver(NameResolver):
    """Answers only with this host's own names, and with NAME.NETWORK for clients on a listed network."""

    def __init__(
        self,
        registry: NameRegistry,
        names: RecoveringNames,
        records: RecordTable,
        us: PeerName,
        limit: NetworkLimit,
    ) -> None:
        super().__init__(registry, names, records)
        self._us = us
        self._limit = limit

    def reverse(self, address: int) -> str | None:
        name = self._names.reverse(address)
        return name if name and address in self._list_own(name) else None

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        if question.is_short or not question.is_in_domain:
            return _FORWARD
        if own := self._list_own(question.name):
            return Resolution(list(filter(question.wants, own)))
        name = fold_relative(question.name).removesuffix(self._suffix)
        named = [each for each in self._limit.networks if name == each.zone or each.has_name(name)]
        if not named:
            return Resolution(None)
        client = find_client()
        groups = [self._records.find_interface(interface) for interface in client.interfaces]
        joined = {member.endpoint.network_id for members in groups for member in members}
        for network in named:
            if network.id not in joined:
                continue
            if name == network.zone:
                return Resolution(None, client, has_descendants=True)
            return _within(network, super().resolve(question, lambda: client), client)
        return Resolution(None, client, is_pending=client.is_new and not all(groups))

    def _list_own(self, name: str) -> list[int]:
        return [entry.address for entry in self._names.find(name) if entry.origin == self._us]


def _within(network: ListedNetwork, resolution: Resolution, client: Client) -> Resolution:
    if not resolution.addresses:
        return resolution._replace(client=client)
    return Resolution(list(filter(network.admits, resolution.addresses)) or None, client)
