"""What the kernel knows of a TCP connection: its round-trip time, and whether the other host responds.

With keepalive the kernels of both hosts show each other that they are up, however busy the programs are.
"""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from typing import Final, NamedTuple

#: `tcpi_min_rtt` in struct tcp_info of linux/tcp.h: u32, microseconds, all ones if unknown.
_SHORTEST: Final = struct.Struct("=148xI")
_UNKNOWN: Final = 0xFFFFFFFF

#: Seconds without a packet from the other host after which ours asks for one, and between two such probes.
_PROBE_INTERVAL_S: Final = 1
#: The most that the kernel allows: it must not end the connection before we do.
_MAX_PROBES: Final = 127

#: Of struct tcp_info in linux/tcp.h: `tcpi_retransmits` and `tcpi_probes`, u8; `tcpi_last_data_recv` and
#: `tcpi_last_ack_recv`, u32, in milliseconds.
_TCP_INFO: Final = struct.Struct("=2xBB48xII")


def read_round_trip_us(connection: socket.socket) -> int | None:
    """The shortest round trip of the last five minutes in microseconds, or None.

    The shortest, because an idle peer delays its acknowledgements by up to 40 ms.
    """
    try:
        told = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    except OSError:
        return None  # closed meanwhile
    if len(told) < _SHORTEST.size:
        return None
    shortest: int = _SHORTEST.unpack_from(told)[0]
    return None if shortest in (0, _UNKNOWN) else shortest


class Silence(NamedTuple):
    """How long ago the other host's last packet came, and how many of ours it has not answered since.

    A suspended machine that goes on has long silences at first, but no unanswered packets.
    """

    seconds: float
    unanswered: int


def enable_keepalive(connection: socket.socket) -> None:
    """Let the kernel send probes while the connection is idle."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _MAX_PROBES)


def set_first_probe(connection: socket.socket, idle_s: int) -> None:
    """After so many seconds without a packet; further ones follow each second."""
    with suppress(OSError):  # closed meanwhile
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle_s)


def read_silence(connection: socket.socket) -> Silence | None:
    """None if the connection was closed meanwhile."""
    try:
        told = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        retransmits, probes, data_ms, ack_ms = _TCP_INFO.unpack(told)
    except (OSError, struct.error):
        return None
    return Silence(min(data_ms, ack_ms) / 1000, retransmits + probes)
