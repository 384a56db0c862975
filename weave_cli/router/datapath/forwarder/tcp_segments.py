"""Joins consecutive TCP segments, so that the kernel handles them as one frame. No I/O.

Bridge, veth and TCP stack cost the same for one segment as for forty. The kernel joins segments that arrive
from a network card (GRO); frames from a TAP device are joined here instead. They are written with a
virtio-net header (checksum_offload.py), which says how to split the frame again.

The rules are the kernel's: same addresses, ports, acknowledgement, window, flags and options; consecutive
sequence numbers; equal sizes except for the last; nothing after PSH. TCP checksums are not verified, so only
segments from authenticated or checksummed packets may be joined. Go routers send no UDP checksums, so their
segments qualify only on encrypted connections.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.checksum_offload import (
    GSO_TCPV4,
    NEEDS_CHECKSUM,
    NO_OFFLOAD,
    PROTOCOL_TCP,
    VIRTIO,
    pseudo_header_sum,
    unfinished_header,
)
from weave_cli.router.datapath.forwarder.sleeve_packets import MAX_IP_PACKET

_CHECKSUM_OFFSET: Final = 16

# Offsets in a frame with an IPv4 header of 20 bytes
_IP: Final = 14
_TCP: Final = 34
_MIN_HEADER_LEN: Final = 54
#: Ethertype, IP version and header length.
_IPV4_WITHOUT_OPTIONS: Final = b"\x08\x00\x45"
_UNFRAGMENTED: Final = (b"\x40\x00", b"\x00\x00")
_ACK: Final = 0x10
_PSH: Final = 0x08

#: The buffers for os.writev: virtio header, headers, payloads.
Joined = list[bytes]


@dataclass(slots=True)
class _Run:
    """The segments of one flow so far."""

    first: bytes
    header_len: int
    segment_len: int
    payloads: list[bytes]
    size: int
    next_sequence: int
    is_pushed: bool
    is_unfinished: bool


class SegmentJoiner:
    """Takes frames in order, and returns what to write now, in order within each flow."""

    def __init__(self) -> None:
        self._runs: dict[bytes, _Run] = {}
        self._latest: _Run | None = None

    def add(self, frame: bytes, *, is_unfinished: bool = False) -> list[Joined]:
        """Add a frame and return what to write now. The frame itself may stay buffered."""
        self._latest = None
        if frame[12:15] != _IPV4_WITHOUT_OPTIONS or frame[23:24] != b"\x06":
            return [_single(frame, is_unfinished)]
        flow = frame[:12] + frame[26:38]
        run = self._latest = self._runs.get(flow)
        if run is not None:
            if self._extend(run, frame):
                is_full = run.size + run.segment_len > MAX_IP_PACKET
                if run.is_pushed or is_full or len(frame) < run.segment_len:
                    self._latest = None
                    del self._runs[flow]
                    return [_join(run)]
                return []
            self._latest = None
            del self._runs[flow]
            return [_join(run), *self._begin(flow, frame, is_unfinished)]
        return self._begin(flow, frame, is_unfinished)

    def extend_latest(self, data: bytes, at: int) -> bool:
        """Add the frame at offset `at` if it continues the frame that was added last.

        This is the fast path of bulk transfers. The caller has checked that the first 38 bytes equal those of
        the previous frame. Returns False if the frame must go through `add`.
        """
        run = self._latest
        if run is None:
            return False
        header_end = at + run.header_len
        if (
            int.from_bytes(data[at + 38 : at + 42], "big") != run.next_sequence
            or len(data) - at != run.segment_len
            or data[at + 42 : header_end] != run.first[42 : run.header_len]
            or run.size + 2 * run.segment_len > MAX_IP_PACKET
        ):
            return False
        run.payloads.append(data[header_end:])
        length = run.segment_len - run.header_len
        run.size += length
        run.next_sequence = run.next_sequence + length & 0xFFFFFFFF
        return True

    def flush(self) -> list[Joined]:
        self._latest = None
        if not self._runs:
            return []
        runs = self._runs
        self._runs = {}
        return [_join(run) for run in runs.values()]

    def _extend(self, run: _Run, frame: bytes) -> bool:
        """Append the frame if it continues the run, and return whether it did."""
        first = run.first
        header_len = run.header_len
        if int.from_bytes(frame[38:42], "big") != run.next_sequence:
            return False
        # Segments that our forwarder split differ only in their sequence number, except for the last.
        is_alike = (
            frame[42:header_len] == first[42:header_len]
            and frame[:38] == first[:38]
            and len(frame) == run.segment_len
        )
        if not is_alike and (
            len(frame) > run.segment_len
            or frame[42:47] != first[42:47]
            or frame[47] | _PSH != first[47] | _PSH
            or frame[48:50] != first[48:50]
            or frame[54:header_len] != first[54:header_len]
            or frame[20:24] != first[20:24]
            or frame[15] != first[15]
            or len(frame) <= header_len
            or (frame[16] << 8 | frame[17]) != len(frame) - _IP
        ):
            return False
        payload = frame[header_len:]
        run.payloads.append(payload)
        run.size += len(payload)
        run.next_sequence = run.next_sequence + len(payload) & 0xFFFFFFFF
        run.is_pushed = bool(frame[47] & _PSH)
        return True

    def _begin(self, flow: bytes, frame: bytes, is_unfinished: bool) -> list[Joined]:
        """Start a run with this segment, if others may follow it."""
        if len(frame) > _MIN_HEADER_LEN and frame[47] == _ACK and frame[20:22] in _UNFRAGMENTED:
            header_len = _TCP + (frame[46] >> 4) * 4
            if (
                _MIN_HEADER_LEN <= header_len < len(frame)
                and (frame[16] << 8 | frame[17]) == len(frame) - _IP
            ):
                payload = frame[header_len:]
                sequence = int.from_bytes(frame[38:42], "big") + len(payload) & 0xFFFFFFFF
                run = _Run(
                    frame, header_len, len(frame), [payload], len(frame), sequence, False, is_unfinished
                )
                self._runs[flow] = self._latest = run
                return []
        return [_single(frame, is_unfinished)]


def _single(frame: bytes, is_unfinished: bool) -> Joined:
    return [unfinished_header(frame) if is_unfinished else NO_OFFLOAD, frame]


def _join(run: _Run) -> Joined:
    """Join a run into one frame. A single segment is left unchanged."""
    if len(run.payloads) == 1:
        return _single(run.first, run.is_unfinished)
    header = bytearray(run.first[: run.header_len])
    tcp_len = run.size - _TCP
    header[16:18] = (run.size - _IP).to_bytes(2, "big")
    header[24:26] = b"\0\0"
    header[24:26] = internet_checksum(bytes(header[_IP:_TCP])).to_bytes(2, "big")
    if run.is_pushed:
        header[47] |= _PSH
    # The kernel completes the checksum.
    header[50:52] = pseudo_header_sum(bytes(header[26:34]), PROTOCOL_TCP, tcp_len)
    virtio = VIRTIO.pack(
        NEEDS_CHECKSUM,
        GSO_TCPV4,
        run.header_len,
        run.segment_len - run.header_len,
        _TCP,
        _CHECKSUM_OFFSET,
    )
    return [virtio, bytes(header), *run.payloads]
