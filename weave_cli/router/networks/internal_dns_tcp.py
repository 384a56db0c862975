"""The server's side of a TCP connection that carries DNS messages (RFC 9293, RFC 7766). No I/O.

The kernel's TCP would need an address of the host on the network. The client is a container on the same
bridge, where frames are neither lost nor reordered, so there is no retransmission and no congestion control.
"""

from __future__ import annotations

from typing import Final, NamedTuple

FIN: Final = 0x01
SYN: Final = 0x02
RST: Final = 0x04
ACK: Final = 0x10

_SEQUENCE_SPACE: Final = 1 << 32
#: The segment size that every host accepts.
_MAX_SEGMENT: Final = 536
_WINDOW: Final = 4096
#: A client that lets this many bytes of responses pile up is disconnected.
_MAX_UNSENT: Final = 1 << 17
_LENGTH_BYTES: Final = 2


class Segment(NamedTuple):
    sequence: int
    acknowledged: int
    flags: int
    window: int = _WINDOW
    data: bytes = b""


class TcpConnection:
    """Pass in segments and responses, and send what `take_segments` returns after each."""

    def __init__(self, syn: Segment, initial_sequence: int) -> None:
        self.syn = syn
        self.is_closed = False
        self._receive_next = _advance(syn.sequence, 1)
        self._send_next = _advance(initial_sequence, 1)
        self.syn_ack = Segment(initial_sequence, self._receive_next, SYN | ACK)
        self._acknowledged = self._send_next
        self._client_window = syn.window
        self._received = b""
        self._unsent = b""
        self._pending_queries = 0
        self._owes_ack = False
        self._has_client_finished = False

    def receive(self, segment: Segment) -> list[bytes]:
        """Return the queries that this segment completes."""
        if segment.data or segment.flags & FIN:
            self._owes_ack = True
        if segment.sequence != self._receive_next:
            return []
        if segment.flags & RST:
            self.is_closed = True
            return []
        self._acknowledged = segment.acknowledged
        self._client_window = segment.window
        self._received += segment.data
        self._receive_next = _advance(self._receive_next, len(segment.data))
        if segment.flags & FIN:
            self._has_client_finished = True
            self._receive_next = _advance(self._receive_next, 1)
        return self._take_queries()

    def respond(self, response: bytes | None) -> None:
        """Finish one query; None if it gets no response."""
        self._pending_queries -= 1
        if response and not self.is_closed:
            self._unsent += len(response).to_bytes(_LENGTH_BYTES, "big") + response

    def take_segments(self) -> list[Segment]:
        if self.is_closed:
            return []
        if len(self._unsent) > _MAX_UNSENT:
            self.is_closed = True
            return [self._send(RST)]
        segments = []
        while self._unsent and (size := min(self._usable_window(), _MAX_SEGMENT)) > 0:
            segments.append(self._send(ACK, self._unsent[:size]))
            self._unsent = self._unsent[size:]
        if self._has_client_finished and not self._pending_queries and not self._unsent:
            self.is_closed = True
            segments.append(self._send(FIN | ACK))
        if self._owes_ack:
            segments.append(self._send(ACK))
        return segments

    def _take_queries(self) -> list[bytes]:
        queries: list[bytes] = []
        while True:
            end = _LENGTH_BYTES + int.from_bytes(self._received[:_LENGTH_BYTES], "big")
            if len(self._received) < end:
                return queries
            queries.append(self._received[_LENGTH_BYTES:end])
            self._received = self._received[end:]
            self._pending_queries += 1

    def _usable_window(self) -> int:
        in_flight = (self._send_next - self._acknowledged) % _SEQUENCE_SPACE
        return self._client_window - in_flight

    def _send(self, flags: int, data: bytes = b"") -> Segment:
        segment = Segment(self._send_next, self._receive_next, flags, data=data)
        self._send_next = _advance(self._send_next, len(data))
        self._owes_ack = False
        return segment


def _advance(sequence: int, count: int) -> int:
    return (sequence + count) % _SEQUENCE_SPACE
