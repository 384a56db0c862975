"""Serves one client: passes its requests to Docker, one at a time.

Each client has its own connection to Docker, and a close on either side is passed on to the other.
Requests that need no change are relayed as bytes; HTTP is parsed only to find where each one ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus

from weave_cli.base.errors import DockerError
from weave_cli.daemon.tasks import cancel
from weave_cli.proxy.http.exchange import (
    Exchange,
    Request,
    Rewriter,
    Target,
    describe_with_hint,
    error_response,
    parse_target,
)
from weave_cli.proxy.http.http1 import (
    MAX_HEAD_SIZE,
    NO_BODY,
    BodyParser,
    MalformedMessageError,
    RequestHead,
    parse_request,
)
from weave_cli.proxy.http.messages import Body, BodyTooLargeError, write_request, write_response
from weave_cli.proxy.http.pipe import BufferedReader, copy_input, copy_output
from weave_cli.proxy.http.relay import Relay, RelayAbortedError, exchange_error_response
from weave_cli.proxy.http.streams import Stream

_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
#: The first bytes of HTTP/2 with prior knowledge, as gRPC uses it (RFC 9113, section 3.4).
_HTTP2 = b"PRI * HTTP/2.0\r\n\r\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientTimeouts:
    """How long a client may be inactive, in seconds."""

    first_s: float = 60.0
    """The time allowed until the first request."""
    head_s: float = 60.0
    """The time allowed to send a complete request head, or a complete body that may be rewritten."""
    idle_s: float = 3600.0
    """The time allowed between requests."""
    linger_s: float = 2.0
    """How long a client may continue sending after our last response."""


class ClientConnection:
    """Serves one client until either side closes."""

    def __init__(
        self,
        client: Stream,
        dial: Callable[[], Awaitable[Stream]],
        rewriter: Rewriter,
        *,
        timeouts: ClientTimeouts | None = None,
    ) -> None:
        """Prepare to serve an accepted connection.

        dial: opens a connection to Docker, or raises DockerError.
        """
        self._client = BufferedReader(client)
        self._dial = dial
        self._docker: BufferedReader | None = None
        self._rewriter = rewriter
        self._timeouts = ClientTimeouts() if timeouts is None else timeouts
        self.is_idle = True
        """Whether the connection is between requests and can be closed safely."""

    async def serve(self) -> None:
        """Serve until the connection ends; raises RelayAbortedError or OSError if it ends early."""
        try:
            while await self._serve_request():
                pass
            await self._linger()
        finally:
            self._client.stream.close()
            if self._docker is not None:
                self._docker.stream.close()

    async def _serve_request(self) -> bool:
        """Serve the next request; returns False if no other can follow."""
        try:
            data = await self._read_head()
            if data is None:
                return False
            if data == _HTTP2 and self._docker is None:
                return await self._relay_http2(data)
            request, target = _parse(data)
        except MalformedMessageError as error:
            await self._fail(HTTPStatus.BAD_REQUEST, error.message, None)
            await self._linger()
            raise RelayAbortedError(f"invalid request: {error.message}") from error
        try:
            if self._docker is None:
                self._docker = BufferedReader(await self._dial())
        except DockerError as error:
            await self._fail(HTTPStatus.BAD_GATEWAY, describe_with_hint(error), request)
            return False
        exchange = self._rewriter.intercept(request.method, target)
        if exchange is None:
            await self._docker.stream.send(data)
            return await Relay(self._client, self._docker, request, BodyParser(request.framing), None).run()
        try:
            return await self._rewrite(exchange, request, target)
        finally:
            await exchange.close()

    async def _relay_http2(self, data: bytes) -> bool:
        """Relay an HTTP/2 connection unchanged.

        Docker accepts HTTP/2 since version 29; earlier versions return an error.
        """
        try:
            self._docker = BufferedReader(await self._dial())
        except DockerError as error:
            raise RelayAbortedError(f"cannot relay HTTP/2: {describe_with_hint(error)}") from error
        await self._docker.stream.send(data)
        upload = asyncio.create_task(copy_input(self._client, self._docker))
        try:
            await copy_output(self._docker, self._client)
        finally:
            await cancel(upload)
        return False

    async def _read_head(self) -> bytes | None:
        """Wait for the next head; returns None if the client or Docker closes."""
        if not self._client.buffer and not await self._await_client():
            return None
        self.is_idle = False
        if not self._client.buffer[:1].isalpha():
            raise MalformedMessageError(f"request starts with {bytes(self._client.buffer[:8])!r}")
        try:
            async with asyncio.timeout(self._timeouts.head_s):
                return await self._client.read_head(MAX_HEAD_SIZE)
        except TimeoutError:
            raise RelayAbortedError(f"request head incomplete after {self._timeouts.head_s:.0f} s") from None

    async def _await_client(self) -> bool:
        """Wait for data; returns False if the client or Docker closes, or after idle_s."""
        self.is_idle = True
        is_first = self._docker is None
        timeout_s = self._timeouts.first_s if is_first else self._timeouts.idle_s
        tasks = [asyncio.create_task(self._client.fill())]
        if self._docker is not None:
            # Between requests, Docker can only close.
            tasks.append(asyncio.create_task(_wait_closed(self._docker.stream)))
        try:
            done, _ = await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            if not done and is_first:
                raise RelayAbortedError(f"no request within {timeout_s:.0f} s")
            return all(task.result() for task in done) and bool(self._client.buffer)
        finally:
            await cancel(*tasks)

    async def _rewrite(self, exchange: Exchange, request: RequestHead, target: Target) -> bool:
        """Let the exchange change the request, and perhaps the response."""
        try:
            original = await self._read_request(request, target)
        except BodyTooLargeError as error:
            await self._fail(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, error.message, request)
            return False
        try:
            rewritten = await exchange.prepare(original)
        except Exception as error:
            response = exchange_error_response(error, request)
            await self._client.stream.send(write_response(response, request, closes=not request.keeps_alive))
            return request.keeps_alive
        assert self._docker is not None
        await self._docker.stream.send(write_request(rewritten, request))
        buffering = exchange if exchange.buffers_response else None
        return await Relay(self._client, self._docker, request, BodyParser(NO_BODY), buffering).run()

    async def _read_request(self, request: RequestHead, target: Target) -> Request:
        """Read the body; raises BodyTooLargeError, and RelayAbortedError if it is incomplete."""
        body = Body()
        parser = BodyParser(request.framing, sink=body.add)
        if request.waits_for_continue and not parser.is_complete and not self._client.buffer:
            await self._client.stream.send(_CONTINUE)
        try:
            async with asyncio.timeout(self._timeouts.head_s):
                if not await self._client.drain(parser):
                    raise RelayAbortedError("request body is truncated")
        except TimeoutError:
            raise RelayAbortedError(f"request body incomplete after {self._timeouts.head_s:.0f} s") from None
        except BodyTooLargeError:
            raise
        except MalformedMessageError as error:
            raise RelayAbortedError(f"invalid request body: {error.message}") from error
        return Request(
            method=request.method,
            target=target,
            headers=request.headers.without("Expect"),
            body=bytes(body.data),
        )

    async def _fail(self, status: int, reason: str, request: RequestHead | None) -> None:
        response = error_response(status, f"weave proxy: {reason}")
        await self._client.stream.send(write_response(response, request, closes=True))

    async def _linger(self) -> None:
        """Half-close the connection, and discard what the client still sends.

        Closing a socket with unread data resets the connection, and the client could lose our last response.
        """
        await self._client.stream.end()
        with suppress(TimeoutError, OSError):
            async with asyncio.timeout(self._timeouts.linger_s):
                while not self._client.has_ended:
                    self._client.buffer.clear()
                    await self._client.fill()


def _parse(data: bytes) -> tuple[RequestHead, Target]:
    request = parse_request(data)
    try:
        return request, parse_target(request.target)
    except ValueError as error:
        raise MalformedMessageError(f"invalid request target: {error}") from None


async def _wait_closed(stream: Stream) -> bool:
    await stream.readable()
    return False
