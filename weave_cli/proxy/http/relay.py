"""Relays one request and its response, concurrently, because either may be an endless stream.

After status 101, or a response that lasts until the connection closes (as with `docker attach`), the
connection no longer carries HTTP, and raw bytes are relayed in both directions.
"""

from __future__ import annotations

import asyncio
import logging
from http import HTTPStatus
from typing import Final

from weave_cli.daemon.tasks import cancel
from weave_cli.proxy.http.exchange import (
    MAX_BODY_SIZE,
    Exchange,
    RequestRejectedError,
    Response,
    error_response,
)
from weave_cli.proxy.http.http1 import (
    MAX_HEAD_SIZE,
    BodyParser,
    MalformedMessageError,
    RequestHead,
    ResponseHead,
    parse_response,
)
from weave_cli.proxy.http.messages import Body, write_response
from weave_cli.proxy.http.pipe import BufferedReader, copy, copy_input, copy_output, end_input

log = logging.getLogger(__name__)

#: Client bytes to buffer during a response: the next request, or the start of a stream. One more chunk may
#: exceed this.
_MAX_READ_AHEAD: Final = 65536


class RelayAbortedError(Exception):
    """The connection must be closed; the message is logged."""


class Relay:
    """Relays one request whose head Docker already has."""

    def __init__(
        self,
        client: BufferedReader,
        docker: BufferedReader,
        request: RequestHead,
        body: BodyParser,
        exchange: Exchange | None,
    ) -> None:
        """Prepare to relay one request and its response.

        `body` parses the unsent part of the request body. `exchange` may rewrite the whole response.
        """
        self._client = client
        self._docker = docker
        self._request = request
        self._body = body
        self._exchange = exchange
        self._request_sent = asyncio.Event()
        self._is_stream = False
        self._upload: asyncio.Task[None]

    async def run(self) -> bool:
        """Relay until the response ends; returns False if no other request can follow.

        Raises RelayAbortedError, and OSError if the client's connection breaks.
        """
        upload = self._upload = asyncio.create_task(self._send_request())
        download = asyncio.create_task(self._relay_response())
        try:
            await asyncio.wait((upload, download), return_when=asyncio.FIRST_COMPLETED)
            if not download.done() and not upload.cancelled():
                upload.result()  # may raise
                if self._exchange and self._client.has_ended:
                    self._exchange.is_client_connected = False
            return await download
        finally:
            await cancel(download)
            await cancel(self._upload)  # not always `upload`: _stream replaces it

    async def _send_request(self) -> None:
        """Send the body; then pass on the client's half-close to Docker."""
        try:
            if not await copy(self._client, self._docker.stream, self._body):
                await end_input(self._client, self._docker)
                return
            self._request_sent.set()
            if self._is_stream:
                await copy_input(self._client, self._docker)
                return
            while len(self._client.buffer) < _MAX_READ_AHEAD:
                if not await self._client.fill():
                    if not self._client.buffer:
                        await self._docker.stream.end()
                    return
        except MalformedMessageError as error:
            raise RelayAbortedError(f"invalid request body: {error.message}") from error
        except OSError:
            # Either side may be gone. Docker may have responded already, so only end the request.
            await end_input(self._client, self._docker)

    async def _relay_response(self) -> bool:
        """Pass interim responses and the final one."""
        try:
            data, head = await self._read_response()
            exchange = self._exchange
            body = (
                await self._read_response_body(head) if exchange and head and self._can_buffer(head) else None
            )
        except (MalformedMessageError, OSError) as error:
            return await self._fail(f"invalid response from Docker: {error}")
        if head is None:
            return await self._fail("Docker closed the connection without a response")
        if exchange is not None and body is not None:
            return await self._finish(exchange, head, body)
        if head.status == HTTPStatus.SWITCHING_PROTOCOLS or head.framing.is_until_close:
            await self._client.stream.send(data)
            await self._stream()
            return False
        if not await self._copy_response(data, head):
            return False
        return await self._wait_for_request() and self._request.keeps_alive and head.keeps_alive

    async def _read_response(self) -> tuple[bytes, ResponseHead | None]:
        while True:
            data = await self._docker.read_head(MAX_HEAD_SIZE)
            if data is None:
                return b"", None
            head = parse_response(data, method=self._request.method)
            if not head.is_interim:
                return data, head
            await self._client.stream.send(data)

    async def _fail(self, reason: str) -> bool:
        response = error_response(HTTPStatus.BAD_GATEWAY, f"weave proxy: {reason}")
        await self._client.stream.send(write_response(response, self._request, closes=True))
        return False

    async def _copy_response(self, data: bytes, head: ResponseHead) -> bool:
        """Send the head together with the buffered part of the body, so that the client wakes up once."""
        body = BodyParser(head.framing)
        try:
            with memoryview(bytes(self._docker.buffer)) as view:
                consumed = body.feed(view)
                await self._client.stream.send(data + view[:consumed])
            del self._docker.buffer[:consumed]
            return await copy(self._docker, self._client.stream, body)
        except ConnectionResetError:  # if it was Docker, the client must still get what has been sent
            return False
        except MalformedMessageError as error:
            raise RelayAbortedError(f"invalid response from Docker: {error.message}") from error

    def _can_buffer(self, head: ResponseHead) -> bool:
        """Whether the response is not a stream. In HTTP/1.0, any response may end at connection close."""
        if head.status == HTTPStatus.SWITCHING_PROTOCOLS:
            return False
        return not head.framing.is_until_close or self._request.minor == 0

    async def _read_response_body(self, head: ResponseHead) -> bytes | None:
        """Read the whole body; returns None and leaves it unread if it is too large to be changed."""
        parser = BodyParser(head.framing)
        encoded = await self._docker.read_body(parser, MAX_BODY_SIZE)
        if len(encoded) > MAX_BODY_SIZE:
            self._docker.buffer[:0] = encoded
            return None
        if not parser.is_complete and not head.framing.is_until_close:
            raise MalformedMessageError("the body is truncated")
        body = Body()
        with memoryview(encoded) as view:
            BodyParser(head.framing, sink=body.add).feed(view)
        return bytes(body.data)

    async def _finish(self, exchange: Exchange, head: ResponseHead, body: bytes) -> bool:
        keeps_alive = self._request.keeps_alive and head.keeps_alive and not head.framing.is_until_close
        response = Response(status=head.status, reason=head.reason, headers=head.headers, body=body)
        try:
            response = await exchange.finish(response)
        except Exception as error:
            response = exchange_error_response(error, self._request)
        await self._client.stream.send(write_response(response, self._request, closes=not keeps_alive))
        return await self._wait_for_request() and keeps_alive

    async def _stream(self) -> None:
        """Copy everything both ways, until both sides have closed or a connection breaks."""
        self._is_stream = True
        if self._request_sent.is_set():
            await cancel(self._upload)
            self._upload = asyncio.create_task(copy_input(self._client, self._docker))
        await copy_output(self._docker, self._client)

    async def _wait_for_request(self) -> bool:
        """Wait until Docker has the whole request, as it may respond early; False if it closes."""
        if self._body.is_complete or self._request_sent.is_set():
            return True
        sent = asyncio.create_task(self._request_sent.wait())
        closed = asyncio.create_task(self._docker.stream.readable())
        try:
            await asyncio.wait((sent, closed), return_when=asyncio.FIRST_COMPLETED)
            return sent.done()
        finally:
            await cancel(sent, closed)


def exchange_error_response(error: Exception, request: RequestHead) -> Response:
    """The response to an exception from an Exchange. Anything but a rejection is a bug, and is logged."""
    if isinstance(error, RequestRejectedError):
        return error_response(error.status, str(error))
    log.error("%s %s: unexpected error", request.method, request.target, exc_info=error)
    return error_response(HTTPStatus.INTERNAL_SERVER_ERROR, f"weave proxy: {error!r}")
