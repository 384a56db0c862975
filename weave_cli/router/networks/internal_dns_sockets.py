"""Serves weaveDNS on the bridges of isolated networks, through a packet socket on each."""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.netlink.packet_sockets import open_filtered_socket
from weave_cli.host.system.socket_handover import collect_socket, leave_socket
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.net.network_definition import Definition, read_subnet
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.dns.server.dispatch import QueryDispatcher
from weave_cli.router.dns.server.network_names import AuthoritativeResponder, NetworkNames
from weave_cli.router.dns.server.responses import DnsResponder
from weave_cli.router.dns.server.upstream import Upstream
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.networks.definitions import network_key
from weave_cli.router.networks.internal_dns import ETHERTYPE_ARP, InternalDnsHost, InternalQuery

log = logging.getLogger(__name__)

_MAX_FRAME: Final = 1514

#: A frame that cannot be answered yet is tried again, for less than the 4 s that Docker waits.
_RETRY_S: Final = 0.05
_MAX_RETRIES: Final = 60
_MAX_WAITING: Final = 64


class _Binding(NamedTuple):
    """What a listener depends on; it is replaced if any of this changes."""

    name: str
    bridge: str
    bridge_index: int
    subnets: tuple[Cidr, ...]
    is_internal: bool

    @property
    def handover_key(self) -> str:
        return f"dns/{self.bridge_index}/{self.subnets[0]}"


class _Listener:
    def __init__(self, sock: socket.socket, host: InternalDnsHost, dispatcher: QueryDispatcher) -> None:
        self._dispatcher = dispatcher
        self._sock = sock
        self._host = host
        self._waiting = 0
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(sock, self._on_readable)

    def hand_over(self, key: str) -> None:
        leave_socket(self._sock, key)
        self.close()

    def close(self) -> None:
        self._loop.remove_reader(self._sock)
        self._sock.close()

    def _on_readable(self) -> None:
        with suppress(OSError):  # the bridge is down or gone
            self._handle(self._sock.recv(_MAX_FRAME), _MAX_RETRIES)

    def _handle(self, frame: bytes, retries: int) -> None:
        received = self._host.receive(frame)
        self._send(received.frames)
        for request in received.requests:
            respond = partial(self._respond, request)
            over_tcp = request.connection is not None
            self._dispatcher.dispatch(request.query, request.client, respond, over_tcp=over_tcp)
        if received.is_sender_unknown and retries and self._waiting < _MAX_WAITING:
            self._waiting += 1
            self._loop.call_later(_RETRY_S, self._retry, frame, retries - 1)

    def _respond(self, request: InternalQuery, response: bytes | None) -> None:
        self._send(self._host.respond(request, response))

    def _send(self, frames: Iterable[bytes]) -> None:
        with suppress(OSError):  # the client asks again
            for frame in frames:
                self._sock.send(frame)

    def _retry(self, frame: bytes, retries: int) -> None:
        self._waiting -= 1
        self._handle(frame, retries)


class InternalDnsSockets:
    """Keeps one listener for each isolated network that has a bridge on this host."""

    def __init__(self, us: PeerName, dns: DnsSubsystem, *, ttl: int) -> None:
        self._us = us
        self._dns = dns
        self._ttl = ttl
        self._listeners: dict[_Binding, _Listener] = {}
        self._upstream = Upstream(dns.server.loops)
        self._is_stopped = False
        dns.on_stop.append(self._stop)

    def update(self, definitions: Mapping[str, Definition]) -> None:
        """Open and close listeners after the definitions or this host's bridges have changed."""
        if self._is_stopped:
            return
        wanted = {_find_binding(name, definition) for name, definition in definitions.items()}
        for binding in self._listeners.keys() - wanted:
            self._listeners.pop(binding).close()
        for binding in filter(None, wanted - self._listeners.keys()):
            try:
                self._listeners[binding] = self._listen(binding)
            except OSError as error:
                log.warning("cannot serve weaveDNS on network %s: %s", binding.name, error.strerror)

    def _stop(self) -> None:
        self._is_stopped = True
        while self._listeners:
            binding, listener = self._listeners.popitem()
            listener.hand_over(binding.handover_key)

    def _listen(self, binding: _Binding) -> _Listener:
        # Forwarded queries could carry data out of an internal network.
        responder_class = AuthoritativeResponder if binding.is_internal else DnsResponder
        responder = responder_class(
            NetworkNames(self._dns.resolver, binding.subnets),
            domain=self._dns.registry.domain,
            ttl=self._ttl,
            rng=random.Random(),
            is_complete=self._dns.is_complete,
        )
        subnet = binding.subnets[0]
        sock = collect_socket(binding.handover_key) or _open_socket(binding.bridge, subnet.network.start)
        mac = sock.getsockname()[4]
        find_interface = partial(self._find_interface, binding.name)
        host = InternalDnsHost(mac, subnet, find_interface, random.SystemRandom())
        return _Listener(sock, host, QueryDispatcher(responder, self._upstream))

    def _find_interface(self, network: str, address: int) -> str | None:
        for stored, endpoint in self._dns.records.table.find_address(address):
            if stored.origin == self._us and endpoint.network_name == network:
                return endpoint.interface
        return None


def _find_binding(name: str, definition: Definition) -> _Binding | None:
    if definition.is_removed:
        return None
    bridge = derive_isolated_network(network_key(name, definition)).bridge
    try:
        index = socket.if_nametoindex(bridge)
    except OSError:
        return None
    subnets = [read_subnet(definition.subnet)]
    with suppress(UsageError):  # no IPv6
        subnets.append(parse_subnet6(definition.subnet6))
    return _Binding(name, bridge, index, tuple(subnets), definition.is_internal)


def _open_socket(bridge: str, address: int) -> socket.socket:
    """Receive only frames for this IPv4 address, so that the network's broadcasts do not wake the router."""
    program = (
        (0x28, 0, 0, 12),  # load the EtherType
        (0x15, 0, 2, ETHERTYPE_ARP),
        (0x20, 0, 0, 38),  # load ARP's target address
        (0x05, 0, 0, 1),
        (0x20, 0, 0, 30),  # load IP's destination address
        (0x15, 0, 1, address),
        (0x06, 0, 0, _MAX_FRAME),  # accept
        (0x06, 0, 0, 0),  # drop
    )
    return open_filtered_socket(bridge, program)
