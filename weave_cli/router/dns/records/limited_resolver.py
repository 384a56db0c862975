"""The names of a host with `--only-networks`, on which no other host decides what a name means. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_limit import ListedNetwork, NetworkLimit
from weave_cli.router.dns.records.resolver import LazyClient, NameResolver
from weave_cli.router.dns.records.table import RecordTable, fold_relative
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName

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

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        name = self._names.reverse(address)
        if name and address in self._list_own(name):
            return ReverseName(name)
        name, client, is_pending = super().reverse(address, find_client)
        name = fold_relative(name or "")
        # NAME.NETWORK would not resolve back on this host.
        is_listed = any(each.admits(address) and each.has_name(name) for each in self._limit.networks)
        return ReverseName(f"{name}{self._suffix}." if is_listed else None, client, is_pending)

    def _resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        if question.is_short:
            return _FORWARD
        if question.is_in_domain and (own := self._list_own(question.name)):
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
            if not question.is_in_domain:
                # No address, or other hosts could redirect example.shop. NXDOMAIN would contradict Docker.
                missing = self._resolve_missing(name, question, LazyClient(lambda: client, self._records))
                return Resolution([] if missing.is_reserved else None, client)
            if name == network.zone:
                return Resolution(None, client, has_descendants=True)
            return _within(network, super()._resolve(question, lambda: client), client)
        return Resolution(None, client, is_pending=client.is_new and not all(groups))

    def _list_own(self, name: str) -> list[int]:
        return [entry.address for entry in self._names.find(name) if entry.origin == self._us]


def _within(network: ListedNetwork, resolution: Resolution, client: Client) -> Resolution:
    if not resolution.addresses:
        return resolution._replace(client=client)
    return Resolution(list(filter(network.admits, resolution.addresses)) or None, client)
