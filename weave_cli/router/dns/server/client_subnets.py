"""Which subnets a container that asks weaveDNS has interfaces in.

Containers ask from their own network namespace, also when Docker's DNS asks for them (engines 20.10 to 28.5).
So weaveDNS sees the address that the container has on one of Docker's bridges. Nothing is known of others
that ask, such as the host itself.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, Protocol

from weave_cli.base.errors import UsageError
from weave_cli.host.devices import container_links
from weave_cli.host.devices.container_links import ContainerLink
from weave_cli.net.addresses import Cidr, parse_address
from weave_cli.router.dns.registry.reachability import Subnets

log = logging.getLogger(__name__)

#: A container that was looked at is taken to be as it is for so long. No other one can start with its address
#: meanwhile.
_FRESH_S: Final = 0.05
#: Who was not found is looked for again after this time.
_UNKNOWN_S: Final = 2.0
_MAX: Final = 4096


class ContainerLinks(Protocol):
    """What is asked of the kernel; the module of that name, or a test."""

    def list_container_links(self) -> list[ContainerLink]: ...
    def read_container_addresses(self, namespace: int) -> dict[int, list[Cidr]]: ...
    def is_index_present(self, index: int) -> bool: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class _Client:
    link: ContainerLink | None
    subnets: Subnets
    until: float


class ClientSubnets:
    """`find` can be called from any thread."""

    def __init__(
        self, links: ContainerLinks = container_links, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._links = links
        self._clock = clock
        self._lock = threading.Lock()
        self._clients: dict[str, _Client] = {}
        #: Addresses at the inner end of each link, once it has any.
        self._inner: dict[ContainerLink, frozenset[int]] = {}

    def find(self, client: Any) -> Subnets:
        """Subnets of the container that has the address of this client; empty if it is unknown.

        client: as the socket's method has it: an address with a port, maybe inside something else.
        """
        while not isinstance(client, str):
            client = client[0]
        known = self._clients.get(client)
        if known is not None and self._clock() < known.until:
            return known.subnets
        with self._lock:
            try:
                known = self._look(parse_address(client), known)
            except (OSError, UsageError) as error:  # an old kernel, or IPv6
                log.debug("cannot tell which container has address %s: %s", client, error)
                known = self._unknown()
            if len(self._clients) >= _MAX:
                self._clients.clear()
            self._clients[client] = known
        return known.subnets

    def _look(self, address: int, former: _Client | None) -> _Client:
        link = former.link if former is not None else None
        if link is None or not self._links.is_index_present(link.index):
            link = self._find_link(address)
        if link is None:
            return self._unknown()
        inner = self._links.read_container_addresses(link.namespace)
        if all(cidr.address != address for cidr in inner.get(link.inner_index, ())):
            return self._unknown()
        subnets = {cidr.subnet for cidrs in inner.values() for cidr in cidrs}
        return _Client(
            link=link,
            subnets=tuple(sorted(subnets, key=lambda one: one.network)),
            until=self._clock() + _FRESH_S,
        )

    def _unknown(self) -> _Client:
        return _Client(link=None, subnets=(), until=self._clock() + _UNKNOWN_S)

    def _find_link(self, address: int) -> ContainerLink | None:
        """The link with that address at its inner end, if there is only one.

        Known links are not read again.
        """
        links = self._links.list_container_links()
        inner = {link: self._inner[link] for link in links if link in self._inner}
        namespaces: dict[int, dict[int, list[Cidr]]] = {}
        for link in links:
            if link not in inner:
                if link.namespace not in namespaces:
                    namespaces[link.namespace] = self._links.read_container_addresses(link.namespace)
                if cidrs := namespaces[link.namespace].get(link.inner_index):
                    inner[link] = frozenset(cidr.address for cidr in cidrs)
        self._inner = inner
        found = [link for link, addresses in inner.items() if address in addresses]
        return found[0] if len(found) == 1 else None
