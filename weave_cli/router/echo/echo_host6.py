"""The IPv6 variant of EchoHost, which replies to neighbour solicitations instead of ARP. No I/O."""

from __future__ import annotations

import struct
from typing import Final

from weave_cli.base.constants import TEST_PING_BACK
from weave_cli.net.packets import (
    ALL_NODES,
    ETHERTYPE_IPV6,
    ICMPV6,
    advertise_neighbour,
    internet_checksum,
    pseudo_header,
    wrap_icmpv6,
    wrap_ipv6,
)
from weave_cli.router.echo.echo_host import TCP_PROTOCOL, UDP_PROTOCOL, EchoHost

_HEADER: Final = struct.Struct(">4xHBx16s16s")
_FRAGMENT: Final = 44
_ECHO_REQUEST = 128
_SOLICITATION = 135


class EchoHost6(EchoHost):
    _HEADERS_LEN = 60
    _ICMP_PROTOCOL = ICMPV6
    _ECHO_REPLY = 129

    def _reply(self, ethertype: int, body: bytes) -> bytes | None:
        if ethertype != int.from_bytes(ETHERTYPE_IPV6, "big"):
            return None
        length, protocol, *addresses = _HEADER.unpack_from(body)
        sender, target = (int.from_bytes(address, "big") for address in addresses)
        payload = body[_HEADER.size : _HEADER.size + length]
        if len(payload) < max(length, 8) or not sender:
            return None
        if protocol == ICMPV6 and payload[0] == _SOLICITATION:
            if payload[8:24] != self.address.to_bytes(16, "big"):
                return None
            self._count(sender, "arp")
            return advertise_neighbour(self.address, self.mac, to=sender)
        reply = None
        if target == ALL_NODES and protocol == UDP_PROTOCOL:
            reply = self._reply_udp(payload, sender, "multicast")
        elif target != self.address:
            return None
        elif payload.startswith(TEST_PING_BACK, 8):
            return self._ping_back(payload, protocol, sender)
        elif protocol == ICMPV6 and payload[0] == _ECHO_REQUEST:
            self._count(sender, "icmp")
            return wrap_icmpv6(self.address, sender, self._ECHO_REPLY, payload[4:])
        elif protocol == UDP_PROTOCOL:
            reply = self._reply_udp(payload, sender, "udp")
        elif protocol == TCP_PROTOCOL:
            reply = self._reply_tcp(payload, sender)
        elif protocol == _FRAGMENT:
            self._count(sender, "fragment")
        return None if reply is None else self._wrap(reply, protocol, sender)

    def _make_ping(self, body: bytes, receiver: int) -> bytes:
        return wrap_icmpv6(self.address, receiver, _ECHO_REQUEST, body)

    def _wrap(self, payload: bytes, protocol: int, receiver: int) -> bytes:
        return wrap_ipv6(self.address, receiver, protocol, payload)

    def _checksum(self, packet: bytes, protocol: int, receiver: int) -> int:
        return internet_checksum(pseudo_header(self.address, receiver, protocol, len(packet)) + packet)
