"""Carries many TCP connections over one byte stream. `weave forward` and its relay each run one end.

Each connection has a window, so a slow reader holds up only its own sender. The loop is single-threaded and
does not use asyncio, which cannot adopt an established TLS connection to Docker.
"""

from __future__ import annotations

import select
import socket
import struct
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Protocol

from weave_cli.cli.forward.frames import (
    MAX_PAYLOAD,
    WINDOW,
    Frame,
    FrameDecoder,
    FrameError,
    Kind,
    decode_count,
    encode_count,
)

#: SO_LINGER with a timeout of 0, which makes `close` send a TCP reset.
_ABORT: Final = struct.pack("ii", 1, 0)
#: Sockets are not read while this much is waiting for the link, which bounds the delay of new connections.
_MAX_BACKLOG: Final = 4 * MAX_PAYLOAD


class LinkClosedError(Exception):
    """The other end of the tunnel is gone."""


class TunnelLink(Protocol):
    """A non-blocking byte stream. Both methods raise LinkClosedError."""

    @property
    def descriptors(self) -> tuple[int, int]:
        """Return the file descriptors for reading and for writing; they may be equal."""

    def read(self) -> bytes:
        """Return what has arrived, possibly nothing."""

    def write(self, data: bytes) -> int:
        """Return how many bytes were written, possibly 0."""


@dataclass(slots=True)
class _Connection:
    number: int
    #: The connection's socket; None while the relay is connecting.
    sock: socket.socket | None = None
    #: Data received from the tunnel and not yet written to the socket.
    pending: bytearray = field(default_factory=bytearray)
    credit: int = WINDOW
    uncredited: int = 0
    has_sent_eof: bool = False
    has_received_eof: bool = False
    is_shut_down: bool = False


class Tunnel:
    """Carries many TCP connections over one TunnelLink. Call `step` in a loop."""

    def __init__(self, link: TunnelLink) -> None:
        self._link = link
        self._decoder = FrameDecoder()
        self._outgoing = bytearray()
        self._connections: dict[int, _Connection] = {}

    def __len__(self) -> int:
        return len(self._connections)

    def send(self, frame: Frame) -> None:
        self._outgoing += frame.encode()

    def open(self, number: int, sock: socket.socket) -> None:
        """Have the other end open a connection for this socket."""
        self._connections[number] = _Connection(number)
        self.send(Frame(Kind.OPEN, number))
        self.attach(number, sock)

    def attach(self, number: int, sock: socket.socket) -> None:
        """Provide the socket for an OPEN frame. The tunnel owns it from now on."""
        connection = self._connections.get(number)
        if connection is None:  # reset in the meantime
            sock.close()
            return
        sock.setblocking(False)
        with suppress(OSError):  # already reset, which the first read reports
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sock = sock
        self._write(connection)

    def reset(self, number: int, error: bytes = b"") -> None:
        """Abort a connection at both ends."""
        if number in self._connections:
            self._abort(self._connections[number])
            self.send(Frame(Kind.RESET, number, error))

    def close(self) -> None:
        """Abort all connections, so that no client mistakes a truncated stream for a complete one."""
        for connection in list(self._connections.values()):
            self._abort(connection)

    def step(self, timeout_s: float, watched: Mapping[int, Callable[[], None]]) -> list[Frame]:
        """Wait once and move data. Returns the frames received, except those that only carry data.

        watched: other descriptors, and what to call when they are readable.
        Raises LinkClosedError and FrameError.
        """
        reader, writer = self._link.descriptors
        masks = dict.fromkeys((reader, *watched), select.POLLIN)
        if self._outgoing:
            masks[writer] = masks.get(writer, 0) | select.POLLOUT
        sockets: dict[int, _Connection] = {}
        has_room = len(self._outgoing) < _MAX_BACKLOG
        for connection in self._connections.values():
            mask = select.POLLIN if has_room and connection.credit and not connection.has_sent_eof else 0
            mask |= select.POLLOUT if connection.pending else 0
            if connection.sock is not None and mask:
                masks[connection.sock.fileno()] = mask
                sockets[connection.sock.fileno()] = connection
        poll = select.poll()
        for descriptor, mask in masks.items():
            poll.register(descriptor, mask)
        ready = dict(poll.poll(timeout_s * 1000))
        for descriptor in ready.keys() & sockets.keys():
            self._write(sockets[descriptor])
            if masks[descriptor] & select.POLLIN:
                self._read(sockets[descriptor])
        frames = self._decoder.receive(self._link.read()) if reader in ready else []
        for frame in frames:
            self._receive(frame)
        for descriptor in ready.keys() & watched.keys():
            watched[descriptor]()
        if self._outgoing:
            del self._outgoing[: self._link.write(bytes(self._outgoing[:_MAX_BACKLOG]))]
        return [frame for frame in frames if frame.kind not in (Kind.DATA, Kind.CREDIT, Kind.EOF)]

    def _receive(self, frame: Frame) -> None:
        connection = self._connections.get(frame.number)
        if frame.kind is Kind.OPEN:
            if connection is not None:
                raise FrameError(f"connection {frame.number} was opened twice")
            self._connections[frame.number] = _Connection(frame.number)
        elif connection is None:
            return  # the frame concerns no connection, or one that this end has closed
        elif frame.kind is Kind.DATA:
            connection.pending += frame.payload
            if connection.has_received_eof or len(connection.pending) > WINDOW:
                raise FrameError(f"too much data on connection {frame.number}")
            self._write(connection)
        elif frame.kind is Kind.CREDIT:
            connection.credit += decode_count(frame.payload)
        elif frame.kind is Kind.EOF:
            connection.has_received_eof = True
            self._write(connection)
        elif frame.kind is Kind.RESET:
            self._abort(connection)

    def _read(self, connection: _Connection) -> None:
        if connection.sock is None:
            return
        try:
            data = connection.sock.recv(min(connection.credit, MAX_PAYLOAD))
        except BlockingIOError:
            return
        except OSError:
            self.reset(connection.number)
            return
        connection.credit -= len(data)
        connection.has_sent_eof = not data
        self.send(Frame(Kind.DATA if data else Kind.EOF, connection.number, data))
        self._close_if_done(connection)

    def _write(self, connection: _Connection) -> None:
        if connection.sock is None:
            return
        try:
            if connection.pending:
                count = connection.sock.send(connection.pending)
                del connection.pending[:count]
                connection.uncredited += count
            if connection.has_received_eof and not connection.pending and not connection.is_shut_down:
                connection.sock.shutdown(socket.SHUT_WR)
                connection.is_shut_down = True
        except BlockingIOError:
            return
        except OSError:
            self._fail(connection)
            return
        if connection.uncredited >= WINDOW // 4:
            self.send(Frame(Kind.CREDIT, connection.number, encode_count(connection.uncredited)))
            connection.uncredited = 0
        self._close_if_done(connection)

    def _fail(self, connection: _Connection) -> None:
        """Reset the connection, after passing on what its socket has received, such as an error response."""
        assert connection.sock is not None
        with suppress(OSError):
            while connection.credit and (data := connection.sock.recv(min(connection.credit, MAX_PAYLOAD))):
                connection.credit -= len(data)
                self.send(Frame(Kind.DATA, connection.number, data))
        self.reset(connection.number)

    def _close_if_done(self, connection: _Connection) -> None:
        if connection.has_sent_eof and connection.is_shut_down:
            self._remove(connection)

    def _abort(self, connection: _Connection) -> None:
        if connection.sock is not None:
            with suppress(OSError):
                connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT)
        self._remove(connection)

    def _remove(self, connection: _Connection) -> None:
        del self._connections[connection.number]
        if connection.sock is not None:
            connection.sock.close()
            connection.sock = None
