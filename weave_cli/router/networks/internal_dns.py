"""Answers DNS queries in frames from an `--internal` network, whose containers cannot reach the host. No I/O.

The server's address is the first one of the subnet, which no container gets. It speaks only ARP and UDP,
knows only the addresses on this network, and never asks another server. See docs/internals/data-path.md.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import Final

from weave_cli.net.addresses import Cidr
from weave_cli.net.packets import internet_checksum
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution
from weave_cli.router.dns.server.queries import TC, parse_query, remove_opt
from weave_cli.router.dns.server.responses import DnsResponder, NameSource, Unanswered, refuse_recursion

ETHERTYPE_IP: Final = 0x0800
ETHERTYPE_ARP: Final = 0x0806

_ETHERNET: Final = struct.Struct(">6s6sH")
_ARP: Final = struct.Struct(">HHBBH6sI6sI")
_IP: Final = struct.Struct(">BBHHHBBHII")
_UDP: Final = struct.Struct(">HHHH")
_ARP_FOR_IP: Final = (1, ETHERTYPE_IP, 6, 4)
_ARP_REQUEST = 1
_ARP_REPLY = 2
_VERSION_AND_LENGTH: Final = 0x45
_DONT_FRAGMENT = 0x4000
_FRAGMENT_BITS = 0x3FFF
_TTL = 64
_UDP_PROTOCOL = 17
_DNS_PORT = 53
#: Responses are not fragmented.
_MAX_RESPONSE: Final = 1232


class NetworkNames:
    """Implements NameSource with only the addresses in the network's subnets."""

    def __init__(self, names: NameSource, subnets: Sequence[Cidr]) -> None:
        self._names = names
        self._subnets = subnets

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        # Every container has an IPv4 address, so those decide whether the name exists here.
        resolution = self._names.resolve(question._replace(ipv6=False), find_client)
        if not any(map(self._contains, resolution.addresses or ())):
            return Resolution(None, has_descendants=resolution.has_descendants)
        if question.ipv6 is not False:
            resolution = self._names.resolve(question, find_client)
        return Resolution(list(filter(self._contains, resolution.addresses or ())))

    def reverse(self, address: int) -> str | None:
        return self._names.reverse(address) if self._contains(address) else None

    def _contains(self, address: int) -> bool:
        return any(address in subnet.network for subnet in self._subnets)


class InternalDnsHost:
    """The server on one network of this host."""

    def __init__(
        self, mac: bytes, subnet: Cidr, responder: DnsResponder, find_interface: Callable[[int], str | None]
    ) -> None:
        """Create the DNS endpoint at the first address of the network's subnet.

        find_interface: the host end of the local container with this address on the network, if any.
        """
        self.address = subnet.network.start
        self._mac = mac
        self._subnet = subnet
        self._responder = responder
        self._find_interface = find_interface

    def receive(self, frame: bytes) -> bytes | Unanswered:
        """Return the reply frame, or IGNORE, or WAIT if it is worth trying again shortly.

        Only containers of this host get replies, so none depends on another host. They may ask before the
        plugin has registered them.
        """
        try:
            _, source, ethertype = _ETHERNET.unpack_from(frame)
            if source[0] & 1 or ethertype not in (ETHERTYPE_ARP, ETHERTYPE_IP):
                return Unanswered.IGNORE
            handle = self._receive_arp if ethertype == ETHERTYPE_ARP else self._receive_ip
            reply = handle(frame[_ETHERNET.size :])
        except struct.error:
            return Unanswered.IGNORE
        return (
            reply if isinstance(reply, Unanswered) else _ETHERNET.pack(source, self._mac, ethertype) + reply
        )

    def _receive_arp(self, packet: bytes) -> bytes | Unanswered:
        *kind, mac, sender, _, target = _ARP.unpack_from(packet)
        if kind != [*_ARP_FOR_IP, _ARP_REQUEST] or target != self.address:
            return Unanswered.IGNORE
        if self._find_interface(sender) is None:
            return Unanswered.WAIT
        return _ARP.pack(*_ARP_FOR_IP, _ARP_REPLY, self._mac, self.address, mac, sender)

    def _receive_ip(self, packet: bytes) -> bytes | Unanswered:
        """Respond to an IP packet if it holds a DNS query for this address.

        Checksums are not verified: a veth device leaves them unfinished.
        """
        first, _, _, _, fragment, _, protocol, _, sender, target = _IP.unpack_from(packet)
        port, target_port, length, _ = _UDP.unpack_from(packet, _IP.size)
        expected = (_VERSION_AND_LENGTH, 0, _UDP_PROTOCOL, self.address, _DNS_PORT)
        if (first, fragment & _FRAGMENT_BITS, protocol, target, target_port) != expected:
            return Unanswered.IGNORE
        interface = self._find_interface(sender)
        if interface is None:
            return Unanswered.WAIT
        # The source address can be forged, so the client's other networks are left out.
        client = Client(subnets=(self._subnet,), interfaces=(interface,))
        response = self._answer(packet[_IP.size + _UDP.size : _IP.size + length], client)
        if isinstance(response, Unanswered):
            return response
        datagram = _UDP.pack(_DNS_PORT, port, _UDP.size + len(response), 0) + response  # checksum 0: none
        fields = (_VERSION_AND_LENGTH, 0, _IP.size + len(datagram), 0, _DONT_FRAGMENT, _TTL, _UDP_PROTOCOL)
        checksum = internet_checksum(_IP.pack(*fields, 0, self.address, sender))
        return _IP.pack(*fields, checksum, self.address, sender) + datagram

    def _answer(self, query: bytes, client: Client) -> bytes | Unanswered:
        prepared = self._responder.prepare(query, over_udp=True, find_client=lambda: client)
        if prepared is Unanswered.ASK_UPSTREAM:
            return refuse_recursion(query, prepared)
        if isinstance(prepared, Unanswered):
            return prepared
        response = bytearray(query[:2] + next(prepared.bodies))
        if len(response) > _MAX_RESPONSE and (edns := parse_query(query).edns) is not None:
            return self._answer(remove_opt(query, edns), client)
        # The addresses that fit are a random sample. With this flag, clients would try TCP instead.
        response[2] &= ~(TC >> 8)
        return bytes(response)
