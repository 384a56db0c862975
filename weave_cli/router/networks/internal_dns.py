"""The address of weaveDNS inside an isolated network, for containers that cannot reach the host. No I/O.

It is the first address of the subnet, which no container gets. This module turns frames into queries, and
responses into frames. It speaks only ARP, and UDP and TCP on port 53. Linux before 5.14 treats that address
as a broadcast address.

The frames pass through a packet socket on the bridge, so the host needs no address or firewall rule there.
Only this host's containers get a response, so all hosts can use the same address. The bridge decides which
names are visible, because a container can forge its source address.

A route to weaveDNS's usual address would not do: in a container that is also on another network, it would win
over the default route, and cut the container off from public names and from the host.
"""

from __future__ import annotations

import random
import struct
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from weave_cli.net.addresses import Cidr
from weave_cli.net.packets import internet_checksum
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.networks.internal_dns_tcp import RST, SYN, Segment, TcpConnection

ETHERTYPE_IP: Final = 0x0800
ETHERTYPE_ARP: Final = 0x0806
#: A further TCP connection replaces the oldest one.
MAX_CONNECTIONS: Final = 64

_ETHERNET: Final = struct.Struct(">6s6sH")
_ARP: Final = struct.Struct(">HHBBH6sI6sI")
_IP: Final = struct.Struct(">BBHHHBBHII")
_PORTS: Final = struct.Struct(">HH")
_UDP: Final = struct.Struct(">HHHH")
_TCP: Final = struct.Struct(">HHIIBBHH2x")
_PSEUDO_HEADER: Final = struct.Struct(">IIHH")
_ARP_FOR_IP: Final = (1, ETHERTYPE_IP, 6, 4)
_ARP_REQUEST: Final = 1
_ARP_REPLY: Final = 2
_VERSION_AND_LENGTH: Final = 0x45
_TCP_WITHOUT_OPTIONS: Final = 0x50
_MORE_FRAGMENTS: Final = 0x2000
_FRAGMENT_BITS: Final = 0x3FFF
_TTL: Final = 64
_TCP_PROTOCOL: Final = 6
_UDP_PROTOCOL: Final = 17
_DNS_PORT: Final = 53
#: The payload that fits the lowest MTU of a mesh, 576. The MTU of a container can change at any time, and a
#: larger packet would be dropped silently.
_MAX_PAYLOAD: Final = 556
#: Fragments begin at multiples of 8 bytes.
_FRAGMENT_BYTES: Final = _MAX_PAYLOAD // 8 * 8


class Sender(NamedTuple):
    mac: bytes
    address: int
    port: int


class InternalQuery(NamedTuple):
    query: bytes
    client: Client
    sender: Sender
    connection: TcpConnection | None
    """None for UDP."""


class Received(NamedTuple):
    """The frames to send at once, and the requests to respond to."""

    frames: Sequence[bytes] = ()
    requests: Sequence[InternalQuery] = ()
    is_sender_unknown: bool = False
    """The frame is worth trying again: a container may ask before the plugin has registered it."""


class InternalDnsHost:
    """The server on one network of this host."""

    def __init__(
        self, mac: bytes, subnet: Cidr, find_interface: Callable[[int], str | None], rng: random.Random
    ) -> None:
        """Create the DNS endpoint at the first address of the network's subnet.

        find_interface: the host end of the local container with this address on the network, if any.
        """
        self.address = subnet.network.start
        self._mac = mac
        self._subnet = subnet
        self._find_interface = find_interface
        self._rng = rng
        self._connections: dict[Sender, TcpConnection] = {}

    def receive(self, frame: bytes) -> Received:
        """Handle a frame. Only containers of this host get replies, so none depends on another host."""
        try:
            _, source, ethertype = _ETHERNET.unpack_from(frame)
            if source[0] & 1 or ethertype not in (ETHERTYPE_ARP, ETHERTYPE_IP):
                return Received()
            handle = self._receive_arp if ethertype == ETHERTYPE_ARP else self._receive_ip
            return handle(source, frame[_ETHERNET.size :])
        except struct.error:
            return Received()

    def respond(self, request: InternalQuery, response: bytes | None) -> list[bytes]:
        """Return the frames that carry a response. Pass None for a request that gets none."""
        if request.connection is not None:
            request.connection.respond(response)
            return self._flush(request.sender, request.connection)
        if response is None:
            return []
        header = _UDP.pack(_DNS_PORT, request.sender.port, _UDP.size + len(response), 0)  # checksum 0: none
        return self._wrap_ip(request.sender, _UDP_PROTOCOL, header + response)

    def _receive_arp(self, source: bytes, packet: bytes) -> Received:
        *kind, mac, sender, _, target = _ARP.unpack_from(packet)
        if kind != [*_ARP_FOR_IP, _ARP_REQUEST] or target != self.address:
            return Received()
        if self._find_interface(sender) is None:
            return Received(is_sender_unknown=True)
        reply = _ARP.pack(*_ARP_FOR_IP, _ARP_REPLY, self._mac, self.address, mac, sender)
        return Received([_ETHERNET.pack(source, self._mac, ETHERTYPE_ARP) + reply])

    def _receive_ip(self, source: bytes, packet: bytes) -> Received:
        """Handle an IP packet. Checksums are not verified: a veth device leaves them unfinished."""
        first, _, length, _, fragment, _, protocol, _, address, target = _IP.unpack_from(packet)
        if first != _VERSION_AND_LENGTH or fragment & _FRAGMENT_BITS or length > len(packet):
            return Received()
        payload = packet[_IP.size : length]
        port, target_port = _PORTS.unpack_from(payload)
        if protocol not in (_UDP_PROTOCOL, _TCP_PROTOCOL) or (target, target_port) != (
            self.address,
            _DNS_PORT,
        ):
            return Received()
        interface = self._find_interface(address)
        if interface is None:
            return Received(is_sender_unknown=True)
        # The source address can be forged, so the client's other networks are left out.
        client = Client(subnets=(self._subnet,), interfaces=(interface,))
        sender = Sender(source, address, port)
        if protocol == _TCP_PROTOCOL:
            return self._receive_tcp(sender, client, _parse_segment(payload))
        return Received(requests=[InternalQuery(payload[_UDP.size :], client, sender, None)])

    def _receive_tcp(self, sender: Sender, client: Client, segment: Segment) -> Received:
        connection = self._connections.get(sender)
        if segment.flags & SYN:
            if connection is None or connection.syn.sequence != segment.sequence:
                connection = self._accept(sender, segment)
            return Received(self._wrap_tcp(sender, [connection.syn_ack]))
        if connection is None:
            if not segment.data:  # such as the acknowledgement of our FIN
                return Received()
            return Received(self._wrap_tcp(sender, [Segment(segment.acknowledged, 0, RST)]))
        requests = [InternalQuery(query, client, sender, connection) for query in connection.receive(segment)]
        return Received(self._flush(sender, connection), requests)

    def _accept(self, sender: Sender, syn: Segment) -> TcpConnection:
        if len(self._connections) >= MAX_CONNECTIONS:
            del self._connections[next(iter(self._connections))]
        self._connections[sender] = TcpConnection(syn, self._rng.getrandbits(32))
        return self._connections[sender]

    def _flush(self, sender: Sender, connection: TcpConnection) -> list[bytes]:
        segments = connection.take_segments()
        if connection.is_closed and self._connections.get(sender) is connection:
            del self._connections[sender]
        return self._wrap_tcp(sender, segments)

    def _wrap_tcp(self, to: Sender, segments: Iterable[Segment]) -> list[bytes]:
        frames = []
        for sequence, acknowledged, flags, window, data in segments:
            fields = (_DNS_PORT, to.port, sequence, acknowledged, _TCP_WITHOUT_OPTIONS, flags, window)
            pseudo_header = _PSEUDO_HEADER.pack(
                self.address, to.address, _TCP_PROTOCOL, _TCP.size + len(data)
            )
            checksum = internet_checksum(pseudo_header + _TCP.pack(*fields, 0) + data)
            frames += self._wrap_ip(to, _TCP_PROTOCOL, _TCP.pack(*fields, checksum) + data)
        return frames

    def _wrap_ip(self, to: Sender, protocol: int, payload: bytes) -> list[bytes]:
        """Return a frame for each fragment of the packet."""
        ethernet = _ETHERNET.pack(to.mac, self._mac, ETHERTYPE_IP)
        packet_id = self._rng.getrandbits(16)
        frames = []
        size = _MAX_PAYLOAD if len(payload) <= _MAX_PAYLOAD else _FRAGMENT_BYTES
        for start in range(0, len(payload), size):
            part = payload[start : start + size]
            fragment = start // 8
            if start + len(part) < len(payload):
                fragment |= _MORE_FRAGMENTS
            fields = (_VERSION_AND_LENGTH, 0, _IP.size + len(part), packet_id, fragment, _TTL, protocol)
            checksum = internet_checksum(_IP.pack(*fields, 0, self.address, to.address))
            frames.append(ethernet + _IP.pack(*fields, checksum, self.address, to.address) + part)
        return frames


def _parse_segment(payload: bytes) -> Segment:
    _, _, sequence, acknowledged, offset, flags, window, _ = _TCP.unpack_from(payload)
    header_length = (offset >> 4) * 4
    return Segment(sequence, acknowledged, flags, window, payload[header_length:])
