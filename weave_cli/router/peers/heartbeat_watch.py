"""Sees where the sleeve heartbeats of given connections come from, even if the firewall drops them.

Packet sockets receive a packet before the firewall does. Their filter matches the connection UIDs, so that
a stranger's packets do not reach the router. They are open only while there is something to look for, because
the filter runs for each IP packet that the host receives.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator, Set
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.host.netlink.packet_sockets import attach_filter
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    FRAME_HEADER_LEN,
    HEARTBEAT_LEN,
    PLAIN_PACKET_OVERHEAD,
    encode_heartbeat,
)

_UDP_HEADER_LEN: Final = 8
_DATAGRAM_LEN: Final = _UDP_HEADER_LEN + PLAIN_PACKET_OVERHEAD + FRAME_HEADER_LEN + HEARTBEAT_LEN
#: The kernel limits the size of a filter.
_MAX_UIDS: Final = 200
#: For each socket and call, so that a peer cannot keep the router busy.
_MAX_PACKETS: Final = 1000

# From linux/bpf_common.h.
_LOAD_WORD: Final = 0x20
_LOAD_HALF: Final = 0x28
_LOAD_BYTE: Final = 0x30
_JUMP_IF_EQUAL: Final = 0x15
_RETURN: Final = 0x06


class _Family(NamedTuple):
    """The layout of an IP header without options."""

    ether_type: int
    header_len: int
    protocol_at: int
    source: slice


_FAMILIES: Final = (_Family(0x0800, 20, 9, slice(12, 16)), _Family(0x86DD, 40, 6, slice(8, 24)))


class Heartbeat(NamedTuple):
    """A heartbeat's connection UID, and the address and port that it came from."""

    uid: int
    ip: str
    port: int


class HeartbeatWatch:
    """Collects the unencrypted heartbeats to one UDP port."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._uids: Set[int] = frozenset()
        self._sockets: dict[int, socket.socket] = {}

    def look_for(self, uids: Set[int]) -> None:
        """Replace the connection UIDs. Without any, the sockets are closed. Raises OSError."""
        if not uids:
            self.close()
        elif uids != self._uids:
            for family in _FAMILIES:
                kind = family.ether_type
                if kind not in self._sockets:
                    flags = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
                    self._sockets[kind] = socket.socket(socket.AF_PACKET, flags, socket.htons(kind))
                attach_filter(self._sockets[kind], self._build_filter(family, uids))
            self._uids = uids

    def read(self) -> Iterator[Heartbeat]:
        """Yield the heartbeats that have arrived since the last call."""
        for family in _FAMILIES if self._uids else ():
            size = family.header_len + _DATAGRAM_LEN
            with suppress(BlockingIOError):
                for _ in range(_MAX_PACKETS):
                    packet = self._sockets[family.ether_type].recv(size + 1)
                    # The filter compares only half of the UID, and a new socket has no filter at first.
                    uid = int.from_bytes(packet[-8:])
                    if len(packet) == size and uid in self._uids and packet.endswith(encode_heartbeat(uid)):
                        port = int.from_bytes(packet[family.header_len :][:2])
                        yield Heartbeat(uid, str(ipaddress.ip_address(packet[family.source])), port)

    def close(self) -> None:
        self._uids = frozenset()
        while self._sockets:
            self._sockets.popitem()[1].close()

    def _build_filter(self, family: _Family, uids: Set[int]) -> list[tuple[int, int, int, int]]:
        size = family.header_len + _DATAGRAM_LEN
        drop = (_RETURN, 0, 0, 0)
        program = [
            (_LOAD_BYTE, 0, 0, family.protocol_at),
            (_JUMP_IF_EQUAL, 1, 0, socket.IPPROTO_UDP),
            drop,
            (_LOAD_HALF, 0, 0, family.header_len + 2),
            (_JUMP_IF_EQUAL, 1, 0, self._port),
            drop,
            (_LOAD_WORD, 0, 0, size - 4),
        ]
        for uid in sorted(uids)[:_MAX_UIDS]:
            program += [(_JUMP_IF_EQUAL, 0, 1, uid & 0xFFFFFFFF), (_RETURN, 0, 0, size + 1)]
        return [*program, drop]
