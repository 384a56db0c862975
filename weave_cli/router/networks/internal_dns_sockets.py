"""Serves weaveDNS on the bridges of `--internal` networks, through a packet socket on each."""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.names import IPV6_OPTION, PeerName
from weave_cli.host.netlink.packet_sockets import open_filtered_socket
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.dns.server.responses import DnsResponder, Unanswered
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.networks.definitions import Definition, network_key, read_subnet
from weave_cli.router.networks.internal_dns import ETHERTYPE_ARP, InternalDnsHost, NetworkNames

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


class _Listener:
    def __init__(self, sock: socket.socket, host: InternalDnsHost) -> None:
        self._sock = sock
        self._host = host
        self._waiting = 0
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(sock, self._on_readable)

    def close(self) -> None:
        self._loop.remove_reader(self._sock)
        self._sock.close()

    def _on_readable(self) -> None:
        with suppress(OSError):  # the bridge is down or gone
            self._handle(self._sock.recv(_MAX_FRAME), _MAX_RETRIES)

    def _handle(self, frame: bytes, retries: int) -> None:
        reply = self._host.receive(frame)
        if isinstance(reply, bytes):
            with suppress(OSError):  # the client asks again
                self._sock.send(reply)
        elif reply is Unanswered.WAIT and retries and self._waiting < _MAX_WAITING:
            self._waiting += 1
            self._loop.call_later(_RETRY_S, self._retry, frame, retries - 1)

    def _retry(self, frame: bytes, retries: int) -> None:
        self._waiting -= 1
        self._handle(frame, retries)


class InternalDnsSockets:
    """Keeps one listener for each internal network that has a bridge on this host."""

    def __init__(self, us: PeerName, dns: DnsSubsystem, *, ttl: int) -> None:
        self._us = us
        self._dns = dns
        self._ttl = ttl
        self._listeners: dict[_Binding, _Listener] = {}

    def update(self, definitions: Mapping[str, Definition]) -> None:
        """Open and close listeners after the definitions or this host's bridges have changed."""
        wanted = {_find_binding(name, definition) for name, definition in definitions.items()}
        for binding in self._listeners.keys() - wanted:
            self._listeners.pop(binding).close()
        for binding in filter(None, wanted - self._listeners.keys()):
            try:
                self._listeners[binding] = self._listen(binding)
            except OSError as error:
                log.warning("cannot serve weaveDNS on network %s: %s", binding.name, error.strerror)

    def _listen(self, binding: _Binding) -> _Listener:
        responder = DnsResponder(
            NetworkNames(self._dns.resolver, binding.subnets),
            domain=self._dns.registry.domain,
            ttl=self._ttl,
            rng=random.Random(),
            is_complete=self._dns.is_complete,
        )
        subnet = binding.subnets[0]
        sock = _open_socket(binding.bridge, subnet.network.start)
        mac = sock.getsockname()[4]
        find_interface = partial(self._find_interface, binding.name)
        return _Listener(sock, InternalDnsHost(mac, subnet, responder, find_interface))

    def _find_interface(self, network: str, address: int) -> str | None:
        for stored, endpoint in self._dns.records.table.find_address(address):
            if stored.origin == self._us and endpoint.network_name == network:
                return endpoint.interface
        return None


def _find_binding(name: str, definition: Definition) -> _Binding | None:
    if definition.is_removed or not definition.is_internal:
        return None
    bridge = derive_isolated_network(network_key(name, definition)).bridge
    try:
        index = socket.if_nametoindex(bridge)
    except OSError:
        return None
    subnets = [read_subnet(definition.subnet)]
    with suppress(UsageError):  # no IPv6
        subnets.append(parse_subnet6(dict(definition.options).get(IPV6_OPTION, "")))
    return _Binding(name, bridge, index, tuple(subnets))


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
