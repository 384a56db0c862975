from __future__ import annotations

import asyncio
import logging
import random
import socket
import struct
from contextlib import suppress

import pytest

from tests.fakes.loopback_mesh import clock, connected_peers
from tests.fakes.until import until
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.rate_limited_log import RateLimitedLog
from weave_cli.host.system.tcp_info import Silence
from weave_cli.router.mesh.failure_detector import choose_idle_s
from weave_cli.router.peers import transport
from weave_cli.router.peers.mesh_runner import MeshRunner
from weave_cli.router.peers.peer_link import Introduction, PeerLink
from weave_cli.router.peers.transport import Transport
from weave_cli.router.wire.connection import Introduced
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.intro import FEATURES, Features

REMOTE = Features(name=PeerName(9), nickname="remote", uid=9, conn_id=9)
US = Introduction(features=lambda remote_ip: REMOTE, admits=lambda _: True)
HEADER = b"weave\1\2\0"


class FakeRunner(MeshRunner):
    """Records the events of links."""

    def __init__(self) -> None:
        self.introduced: list[Features] = []
        self.closed: list[str] = []

    def link_features(self, link: PeerLink) -> dict[str, str]:
        return {}

    def link_introduced(self, link: PeerLink, introduced: Introduced) -> None:
        self.introduced.append(introduced.features)

    def link_received(self, link: PeerLink, tag: int, payload: bytes) -> None: ...
    def link_connected(self, link: PeerLink) -> None: ...
    def link_writable(self, link: PeerLink) -> None: ...

    def link_closed(self, link: PeerLink, failure: Failure) -> None:
        self.closed.append(failure.message)


async def send(port: int, *packets: bytes) -> None:
    """Send packets on a new connection and close it, ignoring any response."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        try:
            for packet in packets:
                writer.write(packet)
                await writer.drain()
            writer.write_eof()
            await reader.read()
        finally:
            writer.close()
            await writer.wait_closed()
    except OSError:
        pass  # the router refuses with a reset


def random_packets(rng: random.Random) -> list[bytes]:
    """Five packets; the first may start like a valid handshake."""
    prefixes = [
        b"",
        b"weave",
        b"weave\1\1",
        HEADER,
        b"weave\2\2\1" + bytes(32),
        b"weave\1\1" + encode_stream((FEATURES, REMOTE.to_map()))[3:],
        HEADER + b"\xff\xff\xff\xff",
        HEADER + frame_message(b"\x0c" * 30),
        HEADER + frame_message(REMOTE.encode()[:-3]),
        b"GET / HTTP/1.1\r\n\r\n",
    ]
    return [rng.choice(prefixes), *(rng.randbytes(rng.randrange(1, 200)) for _ in range(4))]


async def test_ten_thousand_random_packets_do_no_harm(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.INFO)
    rng = random.Random(1)
    lines: list[str] = []
    write = RateLimitedLog.log

    def tell(limited: RateLimitedLog, kind: str, text: str) -> None:
        lines.append(text)
        limited._interval_s = 3600  # one interval, however long the test takes
        write(limited, kind, text)

    monkeypatch.setattr(RateLimitedLog, "log", tell)
    async with connected_peers() as (host1, host2):
        links = [*host1.links, *host2.links]
        for _ in range(80):
            await asyncio.gather(*(send(host2.port, *random_packets(rng)) for _ in range(25)))
        await until(lambda: len(host2.transport._links) == 1)
        assert [*host1.links, *host2.links] == links
        assert host2.runner.terminations == 0
        host1.say("still here")
        await until(lambda: host2.words.known == {"still here"})
        assert {peer.name for peer in host2.node.peers()} == {host1.name, host2.name}
    logged = [
        record.getMessage() for record in caplog.records if "before introduction" in record.getMessage()
    ]
    assert len(lines) == 2000
    assert len(logged) < 50  # RateLimitedLog allows three lines of each kind
    for reason in ("not the weave protocol", "exceeds the limit", "launched with a password"):
        assert any(reason in line for line in logged)
    assert all(len(line) < 300 for line in lines)
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


async def test_number_of_unfinished_handshakes_is_limited(monkeypatch: pytest.MonkeyPatch, port: int) -> None:
    monkeypatch.setattr(transport, "_MAX_HANDSHAKES", 3)
    runner = FakeRunner()
    listener = Transport(runner, US, clock, port)
    await listener.listen()
    try:
        silent = [await asyncio.open_connection("127.0.0.1", port) for _ in range(3)]
        for reader, _ in silent:
            assert (await reader.readexactly(7)) == HEADER[:7]
        reader, refused = await asyncio.open_connection("127.0.0.1", port)
        with suppress(ConnectionResetError):
            assert await reader.read() == b""
        refused.close()
        _, writer = silent[0]
        writer.write(HEADER + frame_message(REMOTE.encode()))
        await until(lambda: runner.introduced)
        reader, welcome = await asyncio.open_connection("127.0.0.1", port)
        assert (await reader.readexactly(7)) == HEADER[:7]
        for client in (welcome, *(writer for _, writer in silent)):
            client.close()
    finally:
        await listener.stop()
    await until(lambda: len(runner.closed) == 5)


async def test_one_address_cannot_lock_out_others(monkeypatch: pytest.MonkeyPatch, port: int) -> None:
    monkeypatch.setattr(transport, "_MAX_HANDSHAKES", 3)
    runner = FakeRunner()
    listener = Transport(runner, US, clock, port)
    await listener.listen()
    opened: list[asyncio.StreamWriter] = []
    try:
        for _ in range(3):
            opened.append((await asyncio.open_connection("127.0.0.1", port))[1])
        await until(lambda: len(listener._links) == 3)
        others = ("127.0.0.2", 0)
        for _ in range(2):
            _, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=others)
            opened.append(writer)
            writer.write(HEADER + frame_message(REMOTE.encode()))
            await until(lambda: len(runner.introduced) == len(opened) - 3)
        assert runner.closed == ["too many connections without introduction"]
    finally:
        for writer in opened:
            writer.close()
        await listener.stop()


async def test_port_in_use_is_reported() -> None:
    with socket.socket() as other:
        other.bind(("0.0.0.0", 0))
        other.listen()
        port = other.getsockname()[1]
        with pytest.raises(HostError, match=f"^cannot listen on TCP port {port} for peers: in use by "):
            await Transport(FakeRunner(), US, clock, port).listen()


@pytest.mark.parametrize(
    ("address", "reason", "code"),
    [
        ("127.0.0.1:1", "dial tcp 127.0.0.1:1: connect: connection refused", FailureCode.CONNECTION_REFUSED),
        ("127.0.0.1:99999", "dial tcp 127.0.0.1:99999: ", FailureCode.DIAL_FAILED),
        ("127.0.0.1:http", "dial tcp 127.0.0.1:http: ", FailureCode.DIAL_FAILED),
        ("a..b:6783", "dial tcp a..b:6783: ", FailureCode.DIAL_FAILED),
        ("[::1]:1", "dial tcp [::1]:1: ", None),  # depends on whether this machine has IPv6
    ],
)
async def test_failed_dial_reports_the_reason(address: str, reason: str, code: FailureCode | None) -> None:
    failures: list[tuple[str, Failure]] = []
    listener = Transport(FakeRunner(), US, clock, 1)
    listener.dial(address, lambda *failure: failures.append(failure))
    await listener._dials.wait()
    ((dialled, failure),) = failures
    assert dialled == address
    assert failure.message.startswith(reason)
    assert code in (None, failure.code)
    assert not listener._links


async def test_dial_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "_DIAL_TIMEOUT_S", 0.05)
    with socket.socket() as full:
        # A listener with a full backlog does not respond.
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        port = full.getsockname()[1]
        waiting = [socket.socket() for _ in range(3)]
        for client in waiting:
            client.setblocking(False)
            client.connect_ex(("127.0.0.1", port))
        failures: list[Failure] = []
        listener = Transport(FakeRunner(), US, clock, 1)
        listener.dial(f"127.0.0.1:{port}", lambda _, reason: failures.append(reason))
        await until(lambda: failures)
        assert failures == [Failure(f"dial tcp 127.0.0.1:{port}: i/o timeout", FailureCode.DIAL_TIMEOUT)]
        for client in waiting:
            client.close()


async def test_close_is_reported_once(port: int) -> None:
    runner = FakeRunner()
    listener = Transport(runner, US, clock, port)
    await listener.listen()
    try:
        for _ in range(3):
            await send(port, HEADER)
        await until(lambda: len(runner.closed) == 3)
        await asyncio.sleep(0.01)
        expected = "connection closed by peer while waiting for the features"
        assert runner.closed == [expected] * 3
    finally:
        await listener.stop()


async def test_a_client_may_hang_up_before_it_is_accepted(
    caplog: pytest.LogCaptureFixture, port: int
) -> None:
    runner = FakeRunner()
    listener = Transport(runner, US, clock, port)
    await listener.listen()
    try:
        with socket.create_connection(("127.0.0.1", port)) as client:  # like a health check
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        await until(lambda: bool(runner.closed))
    finally:
        await listener.stop()
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


async def test_with_many_neighbours_the_first_probe_is_later_unless_one_is_watched(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert [choose_idle_s(count) for count in (63, 64, 128, 1000)] == [1, 2, 3, 3]
    monkeypatch.setattr("weave_cli.router.peers.mesh_runner.choose_idle_s", lambda count: 3)
    async with connected_peers() as (host1, _):
        (link,) = host1.links
        monkeypatch.setattr(
            link, "silence", lambda: Silence(seconds=10, unanswered=0, round_trip_s=0, backoff_s=0)
        )

        def read_idle_s() -> int:
            (connection,) = host1.node.connections()
            silence_s = host1.runner.silence(connection.conn_id).seconds
            assert link._socket is not None
            idle_s = link._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE)
            assert silence_s == 10 - (idle_s - 1)
            return idle_s

        assert read_idle_s() == 3
        link.watch_closely()
        assert read_idle_s() == 1
