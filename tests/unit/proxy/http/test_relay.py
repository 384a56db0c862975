from __future__ import annotations

import asyncio
import json
import socket
from pathlib import Path

import pytest

from tests.fakes.proxy_harness import DockerHandler, running_proxy
from weave_cli.proxy.http.connection import ClientTimeouts

_HEAD = b"\r\n\r\n"
_GET = b"GET /v1.41/x HTTP/1.1\r\nHost: docker\r\n\r\n"
_UPGRADE = b"POST /attach HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
_SWITCHED = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
_RAW = b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"


def scripted(*responses: bytes, received: list[bytes] | None = None, closes: bool = False) -> DockerHandler:
    """A Docker that sends these responses, one for each request head."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for response in responses:
            head = await reader.readuntil(_HEAD)
            if received is not None:
                received.append(head)
            writer.write(response)
        if not closes:
            await reader.read()
        writer.close()

    return serve


_RESPONSES = {
    "length": b"HTTP/1.1 200 OK\r\nAPI-Version:1.41\r\ncontent-length:  3 \r\n\r\nabc",
    "nothing": b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
    "chunks": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
    b"1;ext=1\r\na\r\n00a\r\n0123456789\r\n0\r\nX-Trailer: yes\r\nY: no\r\n\r\n",
    "no content": b"HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n",
    "not modified": b"HTTP/1.1 304 Not Modified\r\n\r\n",
    "interim": b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    "odd": b"HTTP/1.1 999\r\nContent-Length: 1\r\n\r\n\xff",
}


@pytest.mark.parametrize("name", _RESPONSES)
async def test_bytes_pass_unchanged(tmp_path: Path, name: str) -> None:
    received: list[bytes] = []
    request = b"GET /v1.41/x?a=%20b HTTP/1.1\r\nhOst:docker\r\nX-odd:  two\t\r\nX-odd: \xe9\r\n\r\n"
    after = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nafter"

    async with running_proxy(tmp_path, scripted(_RESPONSES[name], after, received=received)) as proxy:
        reader, writer = await proxy.connect()
        writer.write(request)
        assert await reader.readexactly(len(_RESPONSES[name])) == _RESPONSES[name]
        writer.write(_GET)
        assert await reader.readexactly(len(after)) == after
        writer.close()

    assert received == [request, _GET]


async def test_head_and_body_are_sent_in_one_write(tmp_path: Path) -> None:
    """Otherwise the client wakes up twice, which costs as much as the rest of the relay."""
    response = _RESPONSES["length"]

    def ask(path: str) -> set[bytes]:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(path)
            pieces = set()
            for _ in range(200):
                client.sendall(_GET)
                piece = client.recv(1000)
                pieces.add(piece)
                if piece != response:
                    break
            return pieces

    async with running_proxy(tmp_path, scripted(*[response] * 200)) as proxy:
        assert proxy.place.path is not None
        assert await asyncio.to_thread(ask, proxy.place.path) == {response}


async def test_response_to_head_has_no_body(tmp_path: Path) -> None:
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n"

    async with running_proxy(tmp_path, scripted(response, response)) as proxy:
        reader, writer = await proxy.connect()
        for _ in range(2):
            writer.write(b"HEAD /_ping HTTP/1.1\r\nHost: d\r\n\r\n")
            assert await reader.readexactly(len(response)) == response
        writer.close()


async def test_pipelined_requests_get_responses_in_order(tmp_path: Path) -> None:
    received: list[bytes] = []
    responses = [b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n%d" % number for number in range(5)]
    requests = [b"GET /%d HTTP/1.1\r\nHost: d\r\n\r\n" % number for number in range(5)]

    async with running_proxy(tmp_path, scripted(*responses, received=received)) as proxy:
        assert await proxy.exchange(b"".join(requests)) == b"".join(responses)

    assert received == requests


@pytest.mark.parametrize("is_chunked", [False, True])
async def test_large_bodies_pass_in_both_directions_concurrently(tmp_path: Path, is_chunked: bool) -> None:
    size = 40 * 2**20
    chunk = bytes(range(256)) * 128

    def framed() -> bytes:
        if not is_chunked:
            return chunk
        return b"%x\r\n%b\r\n" % (len(chunk), chunk)

    length = b"Transfer-Encoding: chunked" if is_chunked else b"Content-Length: %d" % size
    data = framed() * (size // len(chunk)) + (b"0\r\n\r\n" if is_chunked else b"")

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        writer.write(b"HTTP/1.1 200 OK\r\n%b\r\n\r\n" % length)
        left = len(data)
        while left:
            part = await reader.read(min(left, 2**18))
            left -= len(part)
            writer.write(part)
            await writer.drain()
        assert await reader.readuntil(_HEAD) == _GET
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        await reader.read()
        writer.close()

    async with running_proxy(tmp_path, echo) as proxy:
        reader, writer = await proxy.connect()
        writer.write(b"POST /load HTTP/1.1\r\nHost: d\r\n%b\r\n\r\n" % length)
        writer.write(data)
        await reader.readuntil(_HEAD)
        assert await reader.readexactly(len(data)) == data
        writer.write(_GET)
        assert (await reader.readuntil(_HEAD)).startswith(b"HTTP/1.1 204")
        writer.close()


async def test_slow_reader_causes_backpressure(tmp_path: Path) -> None:
    sent = 0

    async def flood(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal sent
        await reader.readuntil(_HEAD)
        writer.write(_RAW)
        for _ in range(512):
            writer.write(b"x" * 2**17)
            await writer.drain()
            sent += 2**17
        writer.close()

    async with running_proxy(tmp_path, flood) as proxy:
        reader, writer = await proxy.connect()
        writer.write(_GET)
        before = -1
        while before != sent or not sent:
            before = sent
            await asyncio.sleep(0.2)
        assert sent < 8 * 2**20  # socket buffers, one chunk in the proxy, and this test's own buffers
        total = len(await reader.read())
        writer.close()

    assert total == len(_RAW) + 512 * 2**17


@pytest.mark.parametrize("opening", [_SWITCHED, _RAW])
async def test_stream_is_bidirectional_and_supports_half_close(tmp_path: Path, opening: bytes) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        writer.write(opening)
        stdin = await reader.read()
        writer.write(b"heard " + stdin)
        writer.write_eof()
        await reader.read()
        writer.close()

    async with running_proxy(tmp_path, serve) as proxy:
        reader, writer = await proxy.connect()
        writer.write(_UPGRADE + b"ahead, ")
        assert await reader.readexactly(len(opening)) == opening
        writer.write(b"and after\x00\xff\r\n\r\n")
        writer.write_eof()
        assert await reader.read() == b"heard ahead, and after\x00\xff\r\n\r\n"
        writer.close()


async def test_docker_may_half_close_first(tmp_path: Path) -> None:
    stdin = asyncio.get_running_loop().create_future()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        writer.write(_SWITCHED + b"bye")
        writer.write_eof()
        stdin.set_result(await reader.read())
        writer.close()

    async with running_proxy(tmp_path, serve) as proxy:
        reader, writer = await proxy.connect()
        writer.write(_UPGRADE)
        assert await reader.read() == _SWITCHED + b"bye"
        writer.write(b"still here")
        await writer.drain()
        writer.write_eof()
        assert await stdin == b"still here"
        writer.close()


async def test_100_continue_is_relayed(tmp_path: Path) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        body = await reader.readexactly(4)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n" + body)
        await reader.read()
        writer.close()

    async with running_proxy(tmp_path, serve) as proxy:
        reader, writer = await proxy.connect()
        writer.write(b"PUT /archive HTTP/1.1\r\nHost: d\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n")
        assert await reader.readuntil(_HEAD) == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(b"body")
        assert (await reader.readuntil(_HEAD) + await reader.readexactly(4)).endswith(b"body")
        writer.close()


async def test_http_1_0_client(tmp_path: Path) -> None:
    response = b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\nuntil the end"

    async with running_proxy(tmp_path, scripted(response, closes=True)) as proxy:
        assert await proxy.ask(b"GET /info HTTP/1.0\r\n\r\n") == response


async def test_response_before_the_end_of_the_request_body(tmp_path: Path) -> None:
    rejection = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 3\r\n\r\nno!"

    async with running_proxy(tmp_path, scripted(rejection, closes=True)) as proxy:
        assert (
            await proxy.ask(
                b"POST /build HTTP/1.1\r\nHost: d\r\nContent-Length: 100000000\r\n\r\n" + b"x" * 1000
            )
            == rejection
        )


async def test_client_disconnect_reaches_docker(tmp_path: Path) -> None:
    ended = asyncio.Event()

    async def events(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n")
        assert await reader.read() == b""
        ended.set()
        writer.close()

    async with running_proxy(tmp_path, events) as proxy:
        reader, writer = await proxy.connect()
        writer.write(b"GET /events HTTP/1.1\r\nHost: d\r\n\r\n")
        await reader.readuntil(b"{}\r\n")
        writer.close()
        await ended.wait()


async def test_docker_disconnect_reaches_the_client(tmp_path: Path) -> None:
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

    async with running_proxy(tmp_path, scripted(response, closes=True)) as proxy:
        assert await proxy.ask(_GET) == response


@pytest.mark.parametrize(
    ("docker", "reason"),
    [
        (None, "cannot reach Docker at unix://"),
        (scripted(b"", closes=True), "without a response"),
        (scripted(b"SSH-2.0\r\n\r\n"), "invalid HTTP/1 status line"),
        (scripted(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n"), "Content-Length"),
    ],
    ids=["away", "silent", "other protocol", "two lengths"],
)
async def test_upstream_failure_is_reported_as_a_docker_error(
    tmp_path: Path, docker: DockerHandler | None, reason: str
) -> None:
    async with running_proxy(tmp_path, docker) as proxy:
        head, _, body = (await proxy.ask(_GET)).partition(_HEAD)

    assert head.startswith(b"HTTP/1.1 502 Bad Gateway\r\n")
    message = json.loads(body)["message"]
    assert reason in message
    assert ("Is the Docker daemon running?" in message) == (docker is None)


@pytest.mark.parametrize(
    "data",
    [
        b"\x16\x03\x01\x02\x00\x01\x00\x01",
        b"nonsense\r\n\r\n",
        b"GET /x HTTP/2.0\r\n\r\n",
        b"GET /x HTTP/1.1\r\nA: 1\r\n folded\r\n\r\n",
        b"GET /x HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"GET /x HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
        b"GET /x HTTP/1.1\r\nContent-Length: +1\r\n\r\n",
        b"GET /x HTTP/1.1\r\nHost : d\r\n\r\n",
        b"GET http://[::1/x HTTP/1.1\r\nHost: d\r\n\r\n",
        b"GET /" + b"x" * 2**21,
    ],
)
async def test_malformed_request_gets_400_and_is_disconnected(tmp_path: Path, data: bytes) -> None:
    received: list[bytes] = []

    async with running_proxy(
        tmp_path, scripted(b"", received=received), timeouts=ClientTimeouts(linger_s=0.1)
    ) as proxy:
        response = await proxy.ask(data)

    assert response.startswith(b"HTTP/1.1 400 Bad Request\r\n")
    assert "message" in json.loads(response.partition(_HEAD)[2])
    assert received == []


@pytest.mark.parametrize("data", [b"", b"GET /x HT"])
async def test_inactive_client_times_out(tmp_path: Path, data: bytes) -> None:
    timeouts = ClientTimeouts(first_s=0.05, head_s=0.05)

    async with running_proxy(tmp_path, scripted(), timeouts=timeouts) as proxy:
        assert await proxy.ask(data) == b""


async def test_invalid_chunk_closes_the_connection(tmp_path: Path) -> None:
    async with running_proxy(tmp_path, scripted(b"")) as proxy:
        assert (
            await proxy.ask(b"POST /load HTTP/1.1\r\nHost: d\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n")
            == b""
        )


async def test_hundreds_of_concurrent_streams(tmp_path: Path) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(_HEAD)
        writer.write(_SWITCHED + head.split()[1])
        writer.write(await reader.read())
        writer.close()

    async with running_proxy(tmp_path, serve) as proxy:

        async def run_client(number: int) -> bytes:
            reader, writer = await proxy.connect()
            writer.write(b"GET /%d HTTP/1.1\r\nHost: d\r\n\r\n" % number)
            opening = await reader.readuntil(_HEAD)
            await barrier.wait()
            writer.write(b" typed")
            writer.write_eof()
            output = await reader.read()
            writer.close()
            return opening + output

        barrier = asyncio.Barrier(400)
        responses = await asyncio.gather(*(run_client(number) for number in range(400)))

    assert responses == [_SWITCHED + b"/%d typed" % number for number in range(400)]


async def test_shutdown_waits_for_requests_in_progress(tmp_path: Path) -> None:
    may_respond = asyncio.Event()

    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(_HEAD)
        await may_respond.wait()
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        await reader.read()
        writer.close()

    async with running_proxy(tmp_path, slow) as proxy:
        reader, writer = await proxy.connect()
        writer.write(_GET)
        await writer.drain()
        await asyncio.sleep(0.05)
        stopping = asyncio.create_task(proxy.server.stop())
        await asyncio.sleep(0)
        may_respond.set()
        assert await reader.read() == b"HTTP/1.1 204 No Content\r\n\r\n"
        await stopping
        assert not (tmp_path / "weave.sock").exists()
        writer.close()


async def test_http2_is_relayed_in_both_directions(tmp_path: Path) -> None:
    preface, frame = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"\0\0\0\4\0\0\0\0\0"
    received: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(frame)  # a server's settings do not wait for the client's
        received.append(await reader.readexactly(len(preface + frame)))
        writer.write(b"answer")
        received.append(await reader.read())
        writer.write(b"the end")
        writer.close()

    async with running_proxy(tmp_path, serve) as proxy:
        reader, writer = await proxy.connect()
        writer.write(preface)
        assert await reader.readexactly(len(frame)) == frame
        writer.write(frame)
        assert await reader.readexactly(6) == b"answer"
        writer.write_eof()
        assert await reader.read() == b"the end"
        writer.close()
    async with running_proxy(tmp_path, None) as proxy:
        assert await proxy.exchange(preface) == b""

    assert received == [preface + frame, b""]
