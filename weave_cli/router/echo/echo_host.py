"""A minimal IPv4 host that responds to connectivity tests on a bridge port. No I/O.

It replies to ARP and ping, echoes UDP and TCP data sent to its port, and replies to datagrams for a multicast
group. It keeps no TCP state: a reply uses the sequence number that the sender expects next, which works as
long as the sender waits for each reply.

A datagram that starts with TEST_PING_BACK goes back to its sender as a ping, and only the reply to that is
echoed. This tests packets from a container's kernel, which a firewall can tell from those of its programs.
"""

from __future__ import annotations

import struct
from collections import Counter
from typing import Final

from weave_cli.base.constants import TEST_GROUP, TEST_PING_BACK, TEST_PORT
from weave_cli.net.addresses import format_address
from weave_cli.net.packets import internet_checksum

_ETHERNET: Final = struct.Struct(">6s6sH")
_ARP: Final = struct.Struct(">HHBBH6sI6sI")
_IP: Final = struct.Struct(">BBHHHBBHII")
_UDP: Final = struct.Struct(">HHHH")
_ECHO: Final = struct.Struct(">BxHHH")
_TCP: Final = struct.Struct(">HHIIBBHHH")

_ETHERTYPE_IP: Final = 0x0800
_ETHERTYPE_ARP: Final = 0x0806
_ICMP = 1
TCP_PROTOCOL = 6
UDP_PROTOCOL = 17
_ECHO_REQUEST: Final = b"\x08\x00"
_TTL: Final = 64

_FIN = 1
_SYN = 2
_RST = 4
_PSH = 8
_ACK = 16
_INITIAL_SEQUENCE: Final = 0x57656176
_WINDOW: Final = 8192

#: Maximum number of senders whose packets are counted.
_MAX_SENDERS: Final = 64


class EchoHost:
    """A simulated host that responds to connectivity tests.

    `receive` takes a frame from the bridge and returns the reply, if any.
    """

    #: Length of the IP and TCP headers.
    _HEADERS_LEN = 40
    _ICMP_PROTOCOL = _ICMP
    _ECHO_REPLY = 0

    def __init__(self, mac: bytes, address: int, mtu: int) -> None:
        self.mac = mac
        self.address = address
        self._mtu = mtu
        self._seen: dict[int, Counter[str]] = {}

    def seen(self) -> dict[str, dict[str, int]]:
        """Number of packets by sender's address and kind (arp, icmp, udp, tcp, multicast, fragment)."""
        return {format_address(sender): dict(counts) for sender, counts in self._seen.items()}

    def receive(self, frame: bytes) -> bytes | None:
        """Return the reply frame; None if there is none, as for a malformed frame."""
        try:
            return self._receive(frame)
        except struct.error:
            return None

    def _receive(self, frame: bytes) -> bytes | None:
        target, sender, ethertype = _ETHERNET.unpack_from(frame)
        if sender[0] & 1 or (not target[0] & 1 and target != self.mac):
            return None
        reply = self._reply(ethertype, frame[_ETHERNET.size :])
        return None if reply is None else _ETHERNET.pack(sender, self.mac, ethertype) + reply

    def _reply(self, ethertype: int, body: bytes) -> bytes | None:
        if ethertype == _ETHERTYPE_ARP:
            return self._reply_arp(body)
        return self._reply_ip(body) if ethertype == _ETHERTYPE_IP else None

    def _count(self, sender: int, kind: str) -> None:
        if sender in self._seen or len(self._seen) < _MAX_SENDERS:
            self._seen.setdefault(sender, Counter())[kind] += 1

    def _reply_arp(self, body: bytes) -> bytes | None:
        hardware, protocol, *sizes, operation, mac, sender, _, target = _ARP.unpack_from(body)
        if (hardware, protocol, *sizes, operation) != (1, _ETHERTYPE_IP, 6, 4, 1) or target != self.address:
            return None
        self._count(sender, "arp")
        return _ARP.pack(1, _ETHERTYPE_IP, 6, 4, 2, self.mac, self.address, mac, sender)

    def _reply_ip(self, body: bytes) -> bytes | None:
        version_ihl, _, length, _, fragment, _, protocol, _, sender, target = _IP.unpack_from(body)
        header_len = (version_ihl & 15) * 4
        if version_ihl >> 4 != 4 or header_len < _IP.size or not header_len <= length <= len(body):
            return None
        if target not in (self.address, TEST_GROUP):
            return None
        if fragment & 0x3FFF:
            self._count(sender, "fragment")
            return None
        payload = body[header_len:length]
        if target == TEST_GROUP:
            reply = self._reply_udp(payload, sender, "multicast") if protocol == UDP_PROTOCOL else None
        elif payload.startswith(TEST_PING_BACK, _UDP.size):
            return self._ping_back(payload, protocol, sender)
        elif protocol == _ICMP:
            reply = self._reply_ping(payload, sender)
        elif protocol == UDP_PROTOCOL:
            reply = self._reply_udp(payload, sender, "udp")
        elif protocol == TCP_PROTOCOL:
            reply = self._reply_tcp(payload, sender)
        else:
            return None
        return None if reply is None else self._wrap(reply, protocol, sender)

    def _ping_back(self, payload: bytes, protocol: int, sender: int) -> bytes | None:
        """The ping's identifier and sequence number hold the datagram's ports, so no state is needed."""
        data = payload[_UDP.size :]
        if protocol == UDP_PROTOCOL:
            source, target, _, _ = _UDP.unpack_from(payload)
            if target != TEST_PORT:
                return None
            return self._make_ping(struct.pack(">HH", source, target) + data, sender)
        kind, _, source, target = _ECHO.unpack_from(payload)
        if protocol != self._ICMP_PROTOCOL or kind != self._ECHO_REPLY:
            return None
        reply = self._reply_udp(_UDP.pack(source, target, len(payload), 0) + data, sender, "icmp")
        return None if reply is None else self._wrap(reply, UDP_PROTOCOL, sender)

    def _make_ping(self, body: bytes, receiver: int) -> bytes:
        checksum = internet_checksum(_ECHO_REQUEST + body).to_bytes(2, "big")
        return self._wrap(_ECHO_REQUEST + checksum + body, _ICMP, receiver)

    def _reply_ping(self, payload: bytes, sender: int) -> bytes | None:
        if len(payload) < 8 or payload[:2] != _ECHO_REQUEST:
            return None
        self._count(sender, "icmp")
        reply = bytes(4) + payload[4:]
        return reply[:2] + internet_checksum(reply).to_bytes(2, "big") + reply[4:]

    def _reply_udp(self, payload: bytes, sender: int, kind: str) -> bytes | None:
        source, target, length, _ = _UDP.unpack_from(payload)
        # Two echo hosts would reply to each other forever, so ignore requests from the test port.
        if target != TEST_PORT or source == TEST_PORT or not _UDP.size <= length <= len(payload):
            return None
        self._count(sender, kind)
        reply = _UDP.pack(target, source, length, 0) + payload[_UDP.size : length]
        checksum = self._checksum(reply, UDP_PROTOCOL, sender) or 0xFFFF
        return reply[:6] + checksum.to_bytes(2, "big") + reply[8:]

    def _reply_tcp(self, segment: bytes, sender: int) -> bytes | None:
        source, target, sequence, ack, offset, flags, *_ = _TCP.unpack_from(segment)
        data = segment[(offset >> 4) * 4 :]
        if target != TEST_PORT or source == TEST_PORT or flags & _RST:
            return None
        self._count(sender, "tcp")
        options = b""
        if flags & _SYN:
            reply_sequence = _INITIAL_SEQUENCE
            reply_ack = sequence + 1
            reply_flags = _SYN | _ACK
            options = struct.pack(">BBH", 2, 4, self._mtu - self._HEADERS_LEN)
            data = b""
        elif data or flags & _FIN:
            reply_sequence = ack
            reply_ack = sequence + len(data) + bool(flags & _FIN)
            reply_flags = _ACK | (_PSH if data else 0) | (flags & _FIN)
        else:
            return None
        size = (_TCP.size + len(options)) // 4 << 4
        fields = (TEST_PORT, source, reply_sequence, reply_ack & 0xFFFFFFFF, size, reply_flags, _WINDOW, 0, 0)
        reply = _TCP.pack(*fields) + options + data
        checksum = self._checksum(reply, TCP_PROTOCOL, sender)
        return reply[:16] + checksum.to_bytes(2, "big") + reply[18:]

    def _checksum(self, packet: bytes, protocol: int, receiver: int) -> int:
        pseudo = struct.pack(">IIHH", self.address, receiver, protocol, len(packet))
        return internet_checksum(pseudo + packet)

    def _wrap(self, payload: bytes, protocol: int, receiver: int) -> bytes:
        length = _IP.size + len(payload)
        fields = (0x45, 0, length, 0, 0x4000, _TTL, protocol)
        header = _IP.pack(*fields, 0, self.address, receiver)
        return _IP.pack(*fields, internet_checksum(header), self.address, receiver) + payload
