"""The kernel's view of a TCP connection: its round-trip time, and whether the other host responds.

With keepalive, the two kernels confirm that their hosts are up, however busy the programs are.
"""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from typing import Final, NamedTuple

#: `tcpi_min_rtt` in struct tcp_info of linux/tcp.h: u32, microseconds, all ones if unknown.
_MIN_RTT: Final = struct.Struct("=148xI")
_UNKNOWN: Final = 0xFFFFFFFF

#: Seconds of idle time before the first keepalive probe, and between probes.
_PROBE_INTERVAL_S: Final = 1
#: The kernel's maximum, so that it does not close the connection before we do.
_MAX_PROBES: Final = 127

#: From struct tcp_info in linux/tcp.h: `tcpi_retransmits` and `tcpi_probes`, u8; `tcpi_rto`, u32, in
#: microseconds; `tcpi_last_data_sent`, `tcpi_last_data_recv` and `tcpi_last_ack_recv`, u32, in milliseconds.
_TCP_INFO: Final = struct.Struct("=2xBB4xI32xI4xII")
#: The kernel doubles its timeout as it retransmits. Until this time has passed, the packet may still arrive.
_LOST_AFTER_MS: Final = 1000


def read_round_trip_us(connection: socket.socket) -> int | None:
    """Return the minimum round-trip time of the last five minutes in microseconds, or None.

    The minimum is used because an idle peer delays its acknowledgements by up to 40 ms.
    """
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    except OSError:
        return None  # closed meanwhile
    return _decode_round_trip_us(info)


def _decode_round_trip_us(info: bytes) -> int | None:
    if len(info) < _MIN_RTT.size:
        return None
    min_rtt: int = _MIN_RTT.unpack_from(info)[0]
    return None if min_rtt in (0, _UNKNOWN) else min_rtt


class Silence(NamedTuple):
    """The time since the other host's last packet, and how many of ours it has not acknowledged since.

    A machine that resumes from suspend sees long silences at first, but no unacknowledged packets.
    """

    seconds: float
    unanswered: int
    round_trip_s: float
    """The minimum; 0 if unknown."""
    backoff_s: float
    """The pause between a lost retransmission and the next one; 0 unless the last one was lost."""


def enable_keepalive(connection: socket.socket) -> None:
    """Let the kernel send probes while the connection is idle."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _MAX_PROBES)


def set_first_probe(connection: socket.socket, idle_s: int) -> None:
    """Send the first probe after this many idle seconds. Further probes follow every second."""
    with suppress(OSError):  # closed meanwhile
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle_s)


def read_silence(connection: socket.socket) -> Silence | None:
    """Return None if the connection has been closed."""
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _MIN_RTT.size)
        retransmits, probes, timeout_us, sent_ms, data_ms, ack_ms = _TCP_INFO.unpack_from(info)
    except (OSError, struct.error):
        return None
    round_trip_us = _decode_round_trip_us(info) or 0
    is_lost = retransmits > 0 and sent_ms >= _LOST_AFTER_MS
    return Silence(
        seconds=min(data_ms, ack_ms) / 1000,
        unanswered=retransmits + probes,
        round_trip_s=round_trip_us / 1e6,
        backoff_s=timeout_us / 1e6 if is_lost else 0,
    )
