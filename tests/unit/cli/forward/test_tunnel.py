"""Two ends of a tunnel, joined by a socket pair and stepped by hand."""

from __future__ import annotations

import random
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress

import pytest

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.cli.forward.frames import WINDOW, Frame, FrameError, Kind, decode_error, encode_error
from weave_cli.cli.forward.tunnel import LinkClosedError, Tunnel


class SocketLink:
    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.sock = sock
        self.descriptors = sock.fileno(), sock.fileno()

    def read(self) -> bytes:
        with suppress(BlockingIOError):
            if data := self.sock.recv(50_000):
                return data
            raise LinkClosedError
        return b""

    def write(self, data: bytes) -> int:
        with suppress(BlockingIOError):
            return self.sock.send(data)
        return 0


class Ends:
    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self.links = [SocketLink(stack.enter_context(sock)) for sock in socket.socketpair()]
        self.local, self.remote = map(Tunnel, self.links)
        stack.callback(self.local.close)
        stack.callback(self.remote.close)
        self.received: list[Frame] = []

    def tcp_pair(self) -> tuple[socket.socket, socket.socket]:
        """Return a socket for the test, and its peer for the tunnel."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            outer = self._stack.enter_context(socket.create_connection(server.getsockname()))
            outer.setblocking(False)
            return outer, server.accept()[0]

    def dial(self, number: int) -> socket.socket:
        client, accepted = self.tcp_pair()
        self.local.open(number, accepted)
        self.until(lambda: Frame(Kind.OPEN, number) in self.received)
        return client

    def answer(self, number: int) -> socket.socket:
        server, dialed = self.tcp_pair()
        self.remote.attach(number, dialed)
        return server

    def step(self) -> None:
        self.received += [*self.local.step(0.001, {}), *self.remote.step(0.001, {})]

    def until(self, condition: Callable[[], object]) -> None:
        for _ in range(20_000):
            if condition():
                return
            self.step()
        pytest.fail("the tunnel is stuck")

    def read_to_end(self, sock: socket.socket) -> bytes:
        chunks: list[bytes] = []

        def has_ended() -> bool:
            with suppress(BlockingIOError):
                chunks.append(sock.recv(WINDOW))
            return bool(chunks) and not chunks[-1]

        self.until(has_ended)
        return b"".join(chunks)


@pytest.fixture
def ends() -> Iterator[Ends]:
    with ExitStack() as stack:
        yield Ends(stack)


@pytest.mark.parametrize("client_closes_first", [True, False])
def test_each_direction_closes_separately(ends: Ends, client_closes_first: bool) -> None:
    sockets = ends.dial(1), ends.answer(1)
    first, second = sockets if client_closes_first else sockets[::-1]
    for sender, receiver in ((first, second), (second, first)):
        sender.sendall(b"text")
        sender.shutdown(socket.SHUT_WR)
        assert ends.read_to_end(receiver) == b"text"
    ends.until(lambda: len(ends.local) == len(ends.remote) == 0)


def test_data_sent_before_the_relay_has_connected_arrives(ends: Ends) -> None:
    client = ends.dial(1)
    client.sendall(b"early")
    client.shutdown(socket.SHUT_WR)
    for _ in range(5):
        ends.step()
    assert ends.read_to_end(ends.answer(1)) == b"early"


def test_a_reader_that_stalls_holds_up_only_its_own_sender(ends: Ends) -> None:
    stalled, sender = ends.dial(1), ends.answer(1)
    data = random.Random(1).randbytes(64 * WINDOW)
    sent = idle_steps = 0
    while idle_steps < 100 and sent < len(data):
        idle_steps += 1
        with suppress(BlockingIOError):
            sent += sender.send(data[sent : sent + WINDOW])
            idle_steps = 0
        ends.step()
    assert sent < len(data)
    client, server = ends.dial(2), ends.answer(2)
    server.sendall(b"other")
    server.close()
    assert ends.read_to_end(client) == b"other"
    sender.close()
    assert ends.read_to_end(stalled) == data[:sent]


def test_a_client_that_disappears_resets_the_server(ends: Ends) -> None:
    client, server = ends.dial(1), ends.answer(1)
    client.close()

    def is_reset() -> bool:
        try:
            server.send(b"more")
        except ConnectionError:
            return True
        return False

    ends.until(is_reset)
    assert len(ends.local) == len(ends.remote) == 0


def test_a_refused_connection_is_reset_with_its_reason_as_plain_text(ends: Ends) -> None:
    client = ends.dial(1)
    ends.remote.reset(1, encode_error(UsageError("no \x1b[2J", hint="h", code=Code.CONTAINER_UNKNOWN)))
    with pytest.raises(ConnectionResetError):
        ends.read_to_end(client)
    error = decode_error(ends.received[-1].payload)
    assert (error.code, error.hint, "\x1b" in error.message) == (Code.CONTAINER_UNKNOWN, "h", False)


@pytest.mark.parametrize(
    "data",
    [
        b"Traceback (most recent call last)",
        Frame(Kind.OPEN, 1).encode() * 2,
        Frame(Kind.OPEN, 1).encode() + Frame(Kind.CREDIT, 1, b"x").encode(),
        b"".join(Frame(kind, 1, b"x").encode() for kind in (Kind.OPEN, Kind.EOF, Kind.DATA)),
    ],
)
def test_protocol_violations_are_errors(ends: Ends, data: bytes) -> None:
    ends.links[0].sock.sendall(data)
    with pytest.raises(FrameError):
        ends.step()


def _fill(ends: Ends, sockets: tuple[socket.socket, ...]) -> None:
    idle_steps = 0
    while idle_steps < 30:
        idle_steps += 1
        for sock in sockets:
            with suppress(BlockingIOError):
                sock.send(bytes(WINDOW))
                idle_steps = 0
        ends.step()


def _is_reset(sock: socket.socket) -> bool:
    return bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))


@pytest.mark.parametrize("dying", [0, 1], ids=["client", "server"])
def test_a_side_that_dies_while_both_directions_are_full_resets_the_other(ends: Ends, dying: int) -> None:
    sockets = ends.dial(1), ends.answer(1)
    _fill(ends, sockets)
    sockets[dying].close()
    ends.until(lambda: _is_reset(sockets[1 - dying]))
    assert len(ends.local) == len(ends.remote) == 0


def test_a_lost_link_is_noticed_while_both_directions_are_full(ends: Ends) -> None:
    _fill(ends, (ends.dial(1), ends.answer(1)))
    ends.links[1].sock.shutdown(socket.SHUT_RDWR)
    for tunnel in (ends.local, ends.remote):
        with pytest.raises(LinkClosedError):
            for _ in range(1000):
                tunnel.step(0, {})
