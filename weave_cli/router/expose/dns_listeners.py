"""Serves weaveDNS at this host's exposed addresses, for its own resolver and for admitted machines.

systemd-resolved may send a link's queries only through that link, where Docker's bridge is unreachable. Each
listener knows only the addresses on its network, and forwards nothing.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.constants import DNS_PORT
from weave_cli.base.errors import HostError
from weave_cli.base.host_port import WILDCARDS
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client, Question, Resolution
from weave_cli.router.dns.server.dispatch import QueryDispatcher
from weave_cli.router.dns.server.network_names import AuthoritativeResponder, NetworkNames
from weave_cli.router.dns.server.sockets import leave_exposed_sockets, take_exposed_sockets
from weave_cli.router.dns.server.streams import StreamService
from weave_cli.router.dns.server.upstream import Upstream
from weave_cli.router.dns.subsystem import DnsSubsystem

_MAX_QUERY: Final = 4096

#: The host's addresses on one network. weaveDNS listens on the first.
Addresses = tuple[Cidr, ...]


class _HostNames(NetworkNames):
    def resolve(self, question: Question, find_client: object) -> Resolution:
        # As a client in these subnets, to get this network's address of a container that is on several.
        resolution = super().resolve(question, lambda: Client(subnets=tuple(self._subnets)))
        if resolution.addresses is not None:
            return resolution
        # Only hosts resolve NAME.NETWORK without having a container's interface on that network.
        return super().resolve(question, lambda: UNKNOWN_CLIENT)


class _Listener:
    _server: asyncio.Server

    def __init__(self, dns: DnsSubsystem, cidrs: Addresses, port: int) -> None:
        responder = AuthoritativeResponder(
            _HostNames(dns.resolver, [cidr.subnet for cidr in cidrs]),
            domain=dns.registry.domain,
            ttl=dns.server.ttl,
            rng=random.Random(),
            is_complete=dns.is_complete,
        )
        # It has no servers, and only limits the queries that wait for names after a restart.
        upstream = Upstream()
        self._dispatcher = QueryDispatcher(responder, upstream)
        self._streams = StreamService(responder, upstream, lambda _: UNKNOWN_CLIENT, lambda _: True)
        self._udp, self._tcp = take_exposed_sockets(format_address(cidrs[0].address), port)

    async def start(self) -> None:
        self._server = await self._streams.listen(self._tcp)
        self._udp.setblocking(False)
        asyncio.get_running_loop().add_reader(self._udp, self._respond)

    def hand_over(self) -> None:
        leave_exposed_sockets((self._udp, self._tcp))
        self.close()

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._udp)
        self._udp.close()
        self._server.close()

    def _respond(self) -> None:
        with suppress(OSError):  # the client asks again
            query, client = self._udp.recvfrom(_MAX_QUERY)
            self._dispatcher.dispatch(query, UNKNOWN_CLIENT, partial(self._send, client), over_tcp=False)

    def _send(self, client: tuple[str, int], response: bytes | None) -> None:
        if response:
            with suppress(OSError):
                self._udp.sendto(response, client)


class DnsListeners:
    """Keeps one listener for each network on which the host resolves names."""

    def __init__(self, dns: DnsSubsystem) -> None:
        self._dns = dns
        self._listeners: dict[Addresses, _Listener] = {}
        self._port = DNS_PORT
        self.errors: dict[Addresses, str] = {}
        self._is_stopped = False

    def stop(self) -> None:
        """Stop responding. The listeners still count as serving, so that systemd-resolved keeps them."""
        if not self._is_stopped:
            self._is_stopped = True
            for listener in self._listeners.values():
                listener.hand_over()

    async def update(self, wanted: Collection[Addresses]) -> None:
        if self._is_stopped:
            return
        port = self._dns.server.spare_port or DNS_PORT
        for cidrs in self._listeners.keys() - (wanted if port == self._port else ()):
            self._listeners.pop(cidrs).close()
        self._port = port
        errors = {}
        for cidrs in wanted:
            if not self.is_serving(cidrs):
                try:
                    listener = _Listener(self._dns, cidrs, port)
                except HostError as error:
                    errors[cidrs] = error.message
                else:
                    await listener.start()
                    self._listeners[cidrs] = listener
        self.errors = errors
        self._dns.follower.set_exposed([format_address(cidrs[0].address) for cidrs in self._listeners])

    def is_serving(self, cidrs: Addresses) -> bool:
        """Whether a listener, or the main server, responds at the first address."""
        main = self._dns.server
        covering = (*WILDCARDS, format_address(cidrs[0].address))
        return cidrs in self._listeners or (main.port == DNS_PORT and main.listen_address in covering)
