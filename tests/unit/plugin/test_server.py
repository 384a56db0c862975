"""The driver's socket server, with valid and invalid requests."""

from __future__ import annotations

import asyncio
import json
import os
import re
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from weave_cli.base.errors import HostError, RouterError, UsageError
from weave_cli.engine.container_values import MAC_OPTION
from weave_cli.plugin import server as server_module
from weave_cli.plugin.listener import DriverSocket
from weave_cli.plugin.protocol import BadRequestError
from weave_cli.plugin.server import DriverServer


async def _echo(body: Mapping[str, Any]) -> dict[str, Any]:
    return {"Got": dict(body)}


async def _refuse(_body: Mapping[str, Any]) -> dict[str, Any]:
    raise RouterError("range 10.99.0.0/16 out of bounds: 10.32.0.0/12")


async def _advise(_body: Mapping[str, Any]) -> dict[str, Any]:
    raise UsageError("invalid value of option mtu: '10'", hint="Use a larger one.")


async def _reject(_body: Mapping[str, Any]) -> dict[str, Any]:
    raise BadRequestError("EndpointID is missing")


async def _break(_body: Mapping[str, Any]) -> dict[str, Any]:
    raise ZeroDivisionError


async def _hang(_body: Mapping[str, Any]) -> dict[str, Any]:
    await asyncio.Event().wait()
    return {}


CALLS = {
    "A.Echo": _echo,
    "A.Refuse": _refuse,
    "A.Advise": _advise,
    "A.Reject": _reject,
    "A.Break": _break,
    "A.Hang": _hang,
}


def docker_request(path: str, body: bytes = b"", *, method: str = "POST") -> bytes:
    """Format a request as Docker 20.10 does, with an empty Host header."""
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: \r\nUser-Agent: Go-http-client/1.1\r\n"
        f"Content-Length: {len(body)}\r\nAccept: application/vnd.docker.plugins.v1.2+json\r\n\r\n"
    )
    return head.encode() + body


async def exchange(path: str, *requests: bytes) -> list[tuple[int, bytes]]:
    """Status and body of each request, all on one connection; fewer if the server closes it early."""
    reader, writer = await asyncio.open_unix_connection(path)
    responses: list[tuple[int, bytes]] = []
    try:
        for request in requests:
            writer.write(request)
            head = await reader.readuntil(b"\r\n\r\n")
            length = next(
                int(line.split(b":")[1])
                for line in head.split(b"\r\n")
                if line.lower().startswith(b"content-length:")
            )
            responses.append((int(head.split()[1]), await reader.readexactly(length)))
    except (asyncio.IncompleteReadError, ConnectionError):
        return responses
    finally:
        writer.close()
    return responses


@asynccontextmanager
async def running_server(tmp_path: Path, deadline_s: float = 5.0) -> AsyncIterator[DriverServer]:
    server = DriverServer(str(tmp_path / "plugins" / "d.sock"), CALLS, deadline_s=deadline_s)
    await server.start()
    try:
        async with asyncio.timeout(20):
            yield server
    finally:
        await server.stop()


async def test_each_connection_serves_one_call(tmp_path: Path) -> None:
    """Docker would otherwise send a later call on a connection that a stop has closed."""
    async with running_server(tmp_path) as server:
        reader, writer = await asyncio.open_unix_connection(server.path)
        writer.write(docker_request("/A.Echo", b'{"NetworkID":"n"}'))
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()
        assert b"Connection: close" in head.split(b"\r\n")
        assert body == b'{"Got": {"NetworkID": "n"}}\n'


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (docker_request("/NetworkDriver.Unknown"), 404),
        (docker_request("/A.Echo", method="GET"), 404),
        (docker_request("/A.Echo", b"{"), 400),
        (docker_request("/A.Echo", b"[1]"), 400),
        (docker_request("/A.Echo", b"\xff\xfe"), 400),
        (docker_request("/A.Echo", b"[" * 100_000), 400),
        (docker_request("/A.Reject"), 400),
    ],
)
async def test_invalid_requests_are_refused_in_plain_text(
    tmp_path: Path, request_bytes: bytes, status: int
) -> None:
    async with running_server(tmp_path) as server:
        ((actual, body),) = await exchange(server.path, request_bytes)
        assert actual == status
        assert not body.startswith(b"{")


@pytest.mark.parametrize(
    ("line", "status"), [(b"HEAD /A.Echo HTTP/1.1", b"404"), (b"POST /A.Echo HTTP/9.9", b"400")]
)
async def test_unusual_request_lines_are_refused(tmp_path: Path, line: bytes, status: bytes) -> None:
    async with running_server(tmp_path) as server:
        reader, writer = await asyncio.open_unix_connection(server.path)
        writer.write(line + b"\r\nHost: x\r\n\r\n")
        response = await reader.read()
        writer.close()
        assert response.startswith(b"HTTP/1.1 " + status)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Refuse", "range 10.99.0.0/16 out of bounds: 10.32.0.0/12"),
        ("Advise", "invalid value of option mtu: '10'. Use a larger one."),
        ("Break", "internal error in the weave plugin: ZeroDivisionError()"),
        ("Hang", "the weave plugin timed out after 0 s"),
    ],
)
async def test_failures_are_reported_as_err(tmp_path: Path, name: str, text: str) -> None:
    async with running_server(tmp_path, deadline_s=0.1) as server:
        ((status, body),) = await exchange(server.path, docker_request(f"/A.{name}"))
        assert (status, json.loads(body)) == (500, {"Err": text})


async def test_missing_body_times_out(tmp_path: Path) -> None:
    async with running_server(tmp_path, deadline_s=0.1) as server:
        request = docker_request("/A.Echo", b'{"a":1}')[:-3]
        ((status, _),) = await exchange(server.path, request)
        assert status == 500


async def test_a_container_may_publish_all_ports(tmp_path: Path) -> None:
    """Docker's Join for `docker run -p 1-65535:1-65535/udp`; the ports concern only Docker."""
    ports = [{"Proto": 17, "IP": "", "Port": n, "HostIP": "::", "HostPort": n} for n in range(1, 65536)]
    options = {
        "com.docker.network.endpoint.exposedports": ports,
        MAC_OPTION: "02:00:00:00:00:01",
        "com.docker.network.portmap": ports,
    }

    async with running_server(tmp_path) as server:
        body = json.dumps({"Options": options, "SandboxKey": "s"}, separators=(",", ":")).encode()
        assert len(body) > 8 << 20
        ((status, reply),) = await exchange(server.path, docker_request("/A.Echo", body))
        assert status == 200
        assert json.loads(reply)["Got"] == {
            "Options": {key: value if key == MAC_OPTION else [] for key, value in options.items()},
            "SandboxKey": "s",
        }


async def test_oversized_body_is_refused(tmp_path: Path) -> None:
    async with running_server(tmp_path) as server:
        announced = docker_request("/A.Echo").replace(b"Content-Length: 0", b"Content-Length: 9999999999")
        ((status, _),) = await exchange(server.path, announced)
        assert status == 400


@pytest.mark.parametrize("garbage", [b"\x16\x03\x01\x02\x00", b"\0" * 4096, b"GET\r\n\r\n", b"A" * 100_000])
async def test_garbage_does_not_affect_other_connections(tmp_path: Path, garbage: bytes) -> None:
    async with running_server(tmp_path) as server:
        _, writer = await asyncio.open_unix_connection(server.path)
        writer.write(garbage)
        await writer.drain()
        ((status, _),) = await exchange(server.path, docker_request("/A.Echo"))
        assert status == 200
        writer.close()


@pytest.mark.parametrize(
    "garbage",
    [
        b"\x16\x03\x01\x02\x00",
        b"POST /A.Echo HTTP/1.1\r\nContent-Length: x\r\n\r\n",
        b"POST /A.Echo HTTP/1.1\r\nHost: \r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"POST /A.Echo HTTP/1.1\r\nA: " + b"a" * 30_000 + b"\r\n\r\n",
    ],
    ids=["TLS", "length", "chunk", "long header"],
)
async def test_malformed_http_is_refused_and_ends_the_connection(tmp_path: Path, garbage: bytes) -> None:
    async with running_server(tmp_path) as server:
        reader, writer = await asyncio.open_unix_connection(server.path)
        writer.write(garbage)
        await writer.drain()
        response = await reader.read()
        writer.close()
        assert re.findall(rb"HTTP/1\.[01] (\d+)", response) == [b"400"]


async def test_a_request_may_be_split(tmp_path: Path) -> None:
    head = b"POST /A.Echo HTTP/1.1\r\nHost: \r\nTransfer-Encoding: chunked\r\n\r\n"
    async with running_server(tmp_path) as server:
        reader, writer = await asyncio.open_unix_connection(server.path)
        for byte in head + b'3\r\n{"a\r\n4\r\n":1}\r\n0\r\n\r\n':
            writer.write(bytes([byte]))
            await asyncio.sleep(0.001)
        assert (await reader.read()).endswith(b'{"Got": {"a": 1}}\n')
        writer.close()


def connect(path: str) -> socket.socket:
    """Connect without letting the event loop run."""
    client = socket.socket(socket.AF_UNIX)
    client.connect(path)
    return client


@pytest.mark.parametrize("iterations", range(5))
async def test_stop_serves_a_connection_whose_call_comes_later(tmp_path: Path, iterations: int) -> None:
    """iterations: how far the event loop has got with accepting it."""
    async with running_server(tmp_path) as server:
        await asyncio.sleep(0)
        client = connect(server.path)
        for _ in range(iterations):
            await asyncio.sleep(0)
        server.stop_accepting()
        stopping = asyncio.create_task(server.stop())
        reader, writer = await asyncio.open_unix_connection(sock=client)
        await asyncio.sleep(0.05)
        writer.write(docker_request("/A.Echo"))
        assert (await reader.read()).startswith(b"HTTP/1.1 200 OK\r\n")
        writer.close()
        await stopping


async def test_a_call_waits_in_the_socket_of_systemd_for_the_next_process(tmp_path: Path) -> None:
    path = str(tmp_path / "d.sock")
    with socket.create_server(path, family=socket.AF_UNIX) as of_systemd:
        of_systemd.setblocking(False)
        old, new = (
            DriverServer(path, CALLS, listener=DriverSocket(of_systemd.dup(), None)) for _ in range(2)
        )
        await old.start()
        old.stop_accepting()
        waiting = asyncio.create_task(exchange(path, docker_request("/A.Echo")))
        await old.stop()
        assert not waiting.done()
        await new.start()
        assert await waiting == [(200, b'{"Got": {}}\n')]
        await new.stop()


async def test_stop_completes_calls_even_if_docker_has_disconnected(tmp_path: Path) -> None:
    started: asyncio.Queue[None] = asyncio.Queue()
    may_finish = asyncio.Event()
    finished = []

    async def wait(body: Mapping[str, Any]) -> dict[str, Any]:
        started.put_nowait(None)
        await may_finish.wait()
        finished.append(body["Client"])
        return {}

    server = DriverServer(str(tmp_path / "d.sock"), {"A.Wait": wait})
    await server.start()
    _, gone = await asyncio.open_unix_connection(server.path)
    gone.write(docker_request("/A.Wait", b'{"Client":"gone"}'))
    gone.close()
    waiting = asyncio.create_task(exchange(server.path, docker_request("/A.Wait", b'{"Client":"waiting"}')))
    for _ in range(2):
        await started.get()
    stopping = asyncio.create_task(server.stop())
    await asyncio.sleep(0.05)
    may_finish.set()
    await stopping
    assert await waiting == [(200, b"{}\n")]
    assert sorted(finished) == ["gone", "waiting"]


async def test_stop_cancels_a_call_that_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "_DRAIN_LIMIT_S", 0.05)
    started = asyncio.Event()

    async def hang(body: Mapping[str, Any]) -> dict[str, Any]:
        started.set()
        return await _hang(body)

    server = DriverServer(str(tmp_path / "d.sock"), {"A.Hang": hang}, deadline_s=3600)
    await server.start()
    waiting = asyncio.create_task(exchange(server.path, docker_request("/A.Hang")))
    await started.wait()
    await server.stop()
    assert await waiting == []


async def test_socket_of_a_successor_is_not_removed(tmp_path: Path) -> None:
    async with running_server(tmp_path) as server:
        os.unlink(server.path)
        with socket.socket(socket.AF_UNIX) as successor:
            successor.bind(server.path)
    assert os.listdir(tmp_path / "plugins") == ["d.sock"]


def test_uncreatable_directory_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(HostError, match="cannot listen on"):
        asyncio.run(DriverServer(str(tmp_path / "file" / "d.sock"), CALLS).start())
