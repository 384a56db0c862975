"""What weaveDNS knows about a client: its interfaces and subnets, and whether it may use recursion."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import UsageError
from weave_cli.host.devices import container_links
from weave_cli.host.devices.container_links import ContainerLink
from weave_cli.host.netlink.ip_sockets import read_ip
from weave_cli.host.netlink.links import dump_addresses, dump_links
from weave_cli.net.addresses import Cidr, Cidr6, is_in_subnets, parse_any_address
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client

log = logging.getLogger(__name__)


#: A container's subnets are cached for this long, which is too short for another container to start with the
#: same address.
_FRESH_S: Final = 0.05
#: An unknown client is looked up again after this time.
_UNKNOWN_S: Final = 2.0
#: For this long after a container is first seen with an interface, its record may still be on the way.
_NEW_S: Final = 2.0
_MAX_CLIENTS: Final = 4096
#: The host ends of all of weave's veth pairs begin with this.
_VETH_PREFIX: Final = "vethw"


class ContainerLinks(Protocol):
    """The kernel queries that ClientFinder needs; implemented by the module container_links."""

    def list_container_links(self) -> list[ContainerLink]: ...
    def read_container_addresses(self, namespace: int) -> dict[int, list[Cidr]]: ...
    def is_index_present(self, index: int) -> bool: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class _CachedClient:
    client: Client
    until: float
    link: ContainerLink | None = None
    inner_indices: frozenset[int] = frozenset()
    new_until: float = 0.0


class ClientFinder:
    """Finds the interfaces and subnets of a querying container. `find` is thread-safe.

    Containers query from their own network namespace, even when Docker's embedded DNS forwards for them. So
    weaveDNS sees the container's address on one of Docker's bridges. Other clients, such as the host itself,
    are unknown. That includes Docker 28 and later if it has our address only from the host's resolv.conf: its
    queries carry no trace of the container, and doctor reports that (`dns.inherited`).
    """

    def __init__(
        self, links: ContainerLinks = container_links, clock: Callable[[], float] = read_steady
    ) -> None:
        self._links = links
        self._clock = clock
        self._lock = threading.Lock()
        self._clients: dict[str, _CachedClient] = {}
        #: The addresses at the container end of each link, once it has any.
        self._inner: dict[ContainerLink, frozenset[int]] = {}

    def find(self, client: Any) -> Client:
        """The container that has this client's address; the same object for as long as nothing changes."""
        known = self._clients.get(client[0])
        if known is not None and self._clock() < known.until:
            return known.client
        if not isinstance(client[0], str):
            return self.find(client[0])
        with self._lock:
            try:
                known = self._identify(parse_any_address(read_ip(client)), known)
            except (OSError, UsageError) as error:  # an old kernel, ::1 or a link-local address
                log.debug("cannot find the container with address %s: %s", client[0], error)
                known = self._unknown()
            if len(self._clients) >= _MAX_CLIENTS:
                self._clients.clear()
            self._clients[client[0]] = known
        return known.client

    def _identify(self, address: int, previous: _CachedClient | None) -> _CachedClient:
        link = previous.link if previous is not None else None
        links = None
        if link is None or not self._links.is_index_present(link.index):
            previous = None
            links = self._links.list_container_links()
            link = self._find_link(address, links)
        if link is None:
            return self._unknown()
        inner = self._links.read_container_addresses(link.namespace)
        if all(cidr.address != address for cidr in inner.get(link.inner_index, ())):
            return self._unknown()
        now = self._clock()
        indices = frozenset(inner)
        if previous is not None and previous.inner_indices == indices:
            interfaces = previous.client.interfaces
            new_until = previous.new_until
        else:
            interfaces = _list_interfaces(links or self._links.list_container_links(), link.namespace)
            new_until = now + _NEW_S
        subnets = {cidr.subnet for cidrs in inner.values() for cidr in cidrs}
        client = Client(
            tuple(sorted(subnets, key=lambda subnet: subnet.network)), interfaces, now < new_until
        )
        if previous is not None and previous.client.is_like(client):
            client = previous.client
        return _CachedClient(
            client=client, until=now + _FRESH_S, link=link, inner_indices=indices, new_until=new_until
        )

    def _unknown(self) -> _CachedClient:
        return _CachedClient(client=UNKNOWN_CLIENT, until=self._clock() + _UNKNOWN_S)

    def _find_link(self, address: int, links: Sequence[ContainerLink]) -> ContainerLink | None:
        """The link with this address at its container end, if it is unique. Known links are not reread."""
        inner = {link: self._inner[link] for link in links if link in self._inner}
        namespaces: dict[int, dict[int, list[Cidr]]] = {}
        for link in links:
            if link not in inner:
                if link.namespace not in namespaces:
                    namespaces[link.namespace] = self._links.read_container_addresses(link.namespace)
                if cidrs := namespaces[link.namespace].get(link.inner_index):
                    inner[link] = frozenset(cidr.address for cidr in cidrs)
        self._inner = inner
        matches = [link for link, addresses in inner.items() if address in addresses]
        return matches[0] if len(matches) == 1 else None


def _list_interfaces(links: Sequence[ContainerLink], namespace: int) -> tuple[str, ...]:
    names = (link.name for link in links if link.namespace == namespace)
    return tuple(name for name in names if name.startswith(_VETH_PREFIX))


#: Maximum age of the list of local subnets when it allows a client.
_MAX_AGE_TO_ALLOW_S: Final = 10.0
#: Maximum age when it refuses one: less than it takes to start the first container of a new network.
_MAX_AGE_TO_REFUSE_S: Final = 0.1
_LOOPBACK6: Final = Cidr6(1, Cidr6.BITS)


def list_local_clients(docker_bridge: str) -> list[Cidr]:
    """This host's own addresses, and the subnets of its bridges for containers. Raises OSError."""
    links = dump_links()
    addresses = dump_addresses(with_ipv6=True)
    # Users choose the names of Docker's bridges. A bridge with any other port may lead to other machines.
    with_uplink = {link.master for link in links if not link.name.startswith("veth")}
    with_containers = {link.master for link in links} - with_uplink
    inner = with_containers | {link.index for link in links if link.name in (BRIDGE, docker_bridge)}
    # Only in IPv4 does a prefix on the loopback device make the whole subnet local.
    whole = {Cidr: inner | {link.index for link in links if link.name == "lo"}, Cidr6: inner}
    return [
        _LOOPBACK6,
        *(
            cidr if index in whole[type(cidr)] else type(cidr)(cidr.address, cidr.BITS)
            for index, cidrs in addresses.items()
            for cidr in cidrs
        ),
    ]


class RecursionPolicy:
    """Decides for which clients weaveDNS resolves names outside its domain. `allows` is thread-safe.

    It allows this host, its containers and the given subnets. An open resolver could be used to flood third
    parties (RFC 5358). The source address is enough to decide, because the response to a forged one goes to
    the address's real owner.
    """

    def __init__(self, allowed: Sequence[Cidr], docker_bridge: str) -> None:
        self._allowed = allowed
        self._docker_bridge = docker_bridge
        self._local: Sequence[Cidr] = ()
        self._read_at = float("-inf")
        self._has_logged = False

    def allows(self, client: Any) -> bool:
        address = read_client_ip(client)
        if is_in_subnets(address, self._allowed):
            return True
        max_age_s = _MAX_AGE_TO_ALLOW_S if self._is_local(address) else _MAX_AGE_TO_REFUSE_S
        if read_steady() - self._read_at > max_age_s:
            try:
                self._local = list_local_clients(self._docker_bridge)
            except OSError as error:
                log.debug("cannot list this host's subnets: %s", error)
            self._read_at = read_steady()
        if self._is_local(address):
            return True
        if not self._has_logged:
            self._has_logged = True
            log.info("refused to resolve a name for %s: see --dns-allow-recursion (logged once)", address)
        return False

    def _is_local(self, address: str) -> bool:
        return is_in_subnets(address, self._local)


def read_client_ip(client: Any) -> str:
    """Return a client's IP address. `client` is a socket address, possibly inside another tuple."""
    return read_ip(client if isinstance(client[0], str) else client[0])
