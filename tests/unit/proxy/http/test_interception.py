"""Requests and responses that a Rewriter intercepts."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.fakes.proxy_harness import DockerHandler, running_proxy
from weave_cli.proxy.http import relay
from weave_cli.proxy.http.connection import ClientTimeouts
from weave_cli.proxy.http.exchange import (
    MAX_BODY_SIZE,
    Exchange,
    Request,
    RequestRejectedError,
    Response,
    Rewriter,
    Target,
)

_HEAD = b"\r\n\r\n"


class RecordingExchange(Exchange, Rewriter):
    """Intercepts and records every request under /seen, and applies the test's functions to it."""

    def __init__(
        self,
        *,
        prepare: Callable[[Request], Request] = lambda request: request,
        finish: Callable[[Response], Response] | None = None,
    ) -> None:
        self._prepare = prepare
        self._finish = finish
        self.requests: list[Request] = []
        self.responses: list[Response] = []
        self.closed = 0

    def intercept(self, method: str, target: Target) -> Exchange | None:
        return self if target.path.startswith("/seen") else None

    @property
    def buffers_response(self) -> bool:
        return self._finish is not None

    async def prepare(self, request: Request) -> Request:
        self.requests.append(request)
        return self._prepare(request)

    async def finish(self, response: Response) -> Response:
        self.responses.append(response)
        assert self._finish is not None
        return self._finish(response)

    async def close(self) -> None:
        self.closed += 1


def echo(response: bytes | None = None) -> DockerHandler:
    """A Docker that sends `response`, or else echoes the request in the response body."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            try:
                head = await reader.readuntil(_HEAD)
            except asyncio.IncompleteReadError:
                break
            lengths = [line for line in head.split(b"\r\n") if line.startswith(b"Content-Length:")]
            body = await reader.readexactly(int(lengths[0].split()[1])) if lengths else b""
            sent = head + body
            writer.write(response or b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(sent), sent))
            if response is not None and b"Content-Length" not in response and b"chunked" not in response:
                break
        writer.close()

    return serve


async def ask(
    directory: Path, docker: DockerHandler, exchange: RecordingExchange, data: bytes
) -> tuple[bytes, bytes]:
    """Send one request through the proxy, and return the head and body of the response."""
    async with running_proxy(directory, docker, rewriter=exchange) as proxy:
        response = await proxy.exchange(data)
    head, _, body = response.partition(_HEAD)
    return head, body


_POST = b"POST /v1.41/seen/create?name=web HTTP/1.1\r\nHost: d\r\nX-Odd: 1\r\nContent-Length: 9\r\n\r\n"


async def test_request_is_buffered_and_rewritten(tmp_path: Path) -> None:
    exchange = RecordingExchange(prepare=lambda request: replace(request, body=request.body.upper() + b"!"))

    _, sent = await ask(tmp_path, echo(), exchange, _POST + b'{"a":"b"}')

    (seen,) = exchange.requests
    assert (seen.method, seen.target.path) == ("POST", "/seen/create")
    assert seen.target.parameter("name") == "web"
    assert seen.body == b'{"a":"b"}'
    assert sent == (
        b"POST /v1.41/seen/create?name=web HTTP/1.1\r\nHost: d\r\nX-Odd: 1\r\nContent-Length: 10\r\n\r\n"
        b'{"A":"B"}!'
    )
    assert exchange.closed == 1


async def test_chunked_encoding_and_expect_header_are_resolved(tmp_path: Path) -> None:
    exchange = RecordingExchange()
    head = b"POST /seen HTTP/1.1\r\nHost: d\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n"

    async with running_proxy(tmp_path, echo(), rewriter=exchange) as proxy:
        reader, writer = await proxy.connect()
        writer.write(head)
        assert await reader.readuntil(_HEAD) == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(b"3\r\nabc\r\n2;x\r\nde\r\n0\r\nT: 1\r\n\r\n")
        await reader.readuntil(_HEAD)
        assert await reader.readuntil(b"abcde") == (
            b"POST /seen HTTP/1.1\r\nHost: d\r\nContent-Length: 5\r\n\r\nabcde"
        )
        writer.close()

    assert exchange.requests[0].body == b"abcde"


@pytest.mark.parametrize(
    "framing",
    [
        b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
        b"HTTP/1.1 201 Created\r\nContent-Length: 3\r\n\r\nabc",
    ],
)
async def test_response_is_buffered_and_rewritten(tmp_path: Path, framing: bytes) -> None:
    exchange = RecordingExchange(finish=lambda response: replace(response, body=response.body * 2))

    head, body = await ask(tmp_path, echo(framing), exchange, b"GET /seen HTTP/1.1\r\nHost: d\r\n\r\n")

    assert head == b"HTTP/1.1 201 Created\r\nContent-Length: 6"
    assert body == b"abcabc"
    assert (exchange.responses[0].status, exchange.responses[0].body) == (201, b"abc")


async def test_response_without_a_body_is_intercepted(tmp_path: Path) -> None:
    exchange = RecordingExchange(finish=lambda response: response)
    sent = b"HTTP/1.1 204 No Content\r\nApi-Version: 1.41\r\nContent-Length: 0\r\n\r\n"

    head, body = await ask(tmp_path, echo(sent), exchange, b"POST /seen/start HTTP/1.1\r\nHost: d\r\n\r\n")

    assert head.startswith(b"HTTP/1.1 204 No Content\r\nApi-Version: 1.41")
    assert body == b""
    assert exchange.responses[0].status == 204


async def test_http_1_0_response_is_buffered_until_close(tmp_path: Path) -> None:
    exchange = RecordingExchange(finish=lambda response: replace(response, body=response.body + b"!"))

    head, body = await ask(
        tmp_path, echo(b"HTTP/1.0 200 OK\r\n\r\nabc"), exchange, b"GET /seen HTTP/1.0\r\n\r\n"
    )

    assert body == b"abc!"
    assert b"Connection: close" in head


async def test_rejected_request_gets_a_docker_error_and_keeps_the_connection(tmp_path: Path) -> None:
    def reject(request: Request) -> Request:
        raise RequestRejectedError("no more addresses", status=500)

    exchange = RecordingExchange(prepare=reject)
    after = b"GET /other HTTP/1.1\r\nHost: d\r\n\r\n"
    async with running_proxy(tmp_path, echo(), rewriter=exchange) as proxy:
        reader, writer = await proxy.connect()
        writer.write(_POST + b"123456789" + after)
        head = await reader.readuntil(_HEAD)
        body = await reader.readline()
        second = await reader.readuntil(_HEAD)
        assert await reader.readexactly(len(after)) == after
        writer.close()

    assert head.startswith(b"HTTP/1.1 500 Internal Server Error\r\n")
    assert json.loads(body) == {"message": "no more addresses"}
    assert second.startswith(b"HTTP/1.1 200 OK")
    assert exchange.closed == 1


async def test_rejection_replaces_the_response(tmp_path: Path) -> None:
    def reject(response: Response) -> Response:
        raise RequestRejectedError("it could not be attached")

    head, body = await ask(tmp_path, echo(), RecordingExchange(finish=reject), _POST + b"123456789")

    assert head.startswith(b"HTTP/1.1 500 ")
    assert json.loads(body) == {"message": "it could not be attached"}


@pytest.mark.parametrize("is_late", [False, True])
async def test_unexpected_exception_becomes_status_500(tmp_path: Path, is_late: bool) -> None:
    def fail_prepare(_: object) -> Request:
        raise ZeroDivisionError("oh")

    def fail_finish(_: object) -> Response:
        raise ZeroDivisionError("oh")

    exchange = RecordingExchange(finish=fail_finish) if is_late else RecordingExchange(prepare=fail_prepare)
    head, body = await ask(tmp_path, echo(), exchange, _POST + b"123456789")

    assert head.startswith(b"HTTP/1.1 500 ")
    assert "ZeroDivisionError" in json.loads(body)["message"]
    assert exchange.closed == 1


@pytest.mark.parametrize("is_chunked", [False, True])
async def test_oversized_request_body_is_rejected(tmp_path: Path, is_chunked: bool) -> None:
    size = MAX_BODY_SIZE + 1
    framing = b"Transfer-Encoding: chunked" if is_chunked else b"Content-Length: %d" % size
    exchange = RecordingExchange()
    async with running_proxy(
        tmp_path, echo(), rewriter=exchange, timeouts=ClientTimeouts(linger_s=0.1)
    ) as proxy:
        reader, writer = await proxy.connect()
        writer.write(b"POST /seen HTTP/1.1\r\nHost: d\r\n%b\r\n\r\n" % framing)
        writer.write((b"%x\r\n" % size if is_chunked else b"") + b" " * size)
        head = await reader.readuntil(_HEAD)
        writer.close()

    assert head.startswith(b"HTTP/1.1 413 ")
    assert exchange.requests == []
    assert exchange.closed == 1


@pytest.mark.parametrize("is_chunked", [False, True])
async def test_oversized_response_passes_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_chunked: bool
) -> None:
    monkeypatch.setattr(relay, "MAX_BODY_SIZE", 99_999)
    content = bytes(range(250)) * 800
    framing = b"Transfer-Encoding: chunked" if is_chunked else b"Content-Length: %d" % len(content)
    sent = b"%x\r\n%b\r\n0\r\n\r\n" % (len(content), content) if is_chunked else content
    exchange = RecordingExchange(finish=lambda response: replace(response, body=b""))

    head, body = await ask(
        tmp_path,
        echo(b"HTTP/1.1 200 OK\r\n%b\r\n\r\n%b" % (framing, sent)),
        exchange,
        b"GET /seen HTTP/1.1\r\nHost: d\r\n\r\n",
    )

    assert (head, body) == (b"HTTP/1.1 200 OK\r\n" + framing, sent)
    assert exchange.responses == []


async def test_incomplete_body_times_out(tmp_path: Path) -> None:
    exchange = RecordingExchange()
    async with running_proxy(
        tmp_path, echo(), rewriter=exchange, timeouts=ClientTimeouts(head_s=0.05)
    ) as proxy:
        assert await proxy.ask(_POST + b"123") == b""

    assert exchange.requests == []
    assert exchange.closed == 1
