"""Relays one request and its answer, both at the same time, because either may be an endless stream.

After status 101, or an answer that lasts until the connection closes (as with `docker attach`), HTTP is over,
and all bytes pass both ways.
"""

from __future__ import annotations

import asyncio
import logging
from http import HTTPStatus
from typing import Final

from weave_cli.daemon.tasks import cancel
from weave_cli.proxy.http.exchange import BODY_LIMIT, Answer, Exchange, Refusal, error_answer
from weave_cli.proxy.http.http1 import (
    HEAD_LIMIT,
    AnswerHead,
    Body,
    BodyParser,
    Malformed,
    RequestHead,
    parse_answer,
    write_answer,
)
from weave_cli.proxy.http.pipe import BufferedReader, copy, copy_to_end

log = logging.getLogger(__name__)

#: Bytes that are read ahead during an answer: of the next request, or of a stream that is about to open. One
#: more chunk may follow.
_AHEAD_LIMIT: Final = 65536


class Hangup(Exception):
    """The connection has to be closed; the reason is logged."""


class Relay:
    """Relays one request whose head Docker already has."""

    def __init__(
        self,
        client: BufferedReader,
        docker: BufferedReader,
        request: RequestHead,
        body: BodyParser,
        holder: Exchange | None,
    ) -> None:
        """body: of the request, as far as not sent yet; holder: gets the whole answer, to change it."""
        self._client = client
        self._docker = docker
        self._request = request
        self._body = body
        self._holder = holder
        self._has_sent = asyncio.Event()
        self._is_stream = False
        self._up: asyncio.Task[None] | None = None

    async def run(self) -> bool:
        """Relay until the answer ends; returns False if no other request can follow.

        Raises Hangup, and OSError if the client's connection breaks.
        """
        up = self._up = asyncio.create_task(self._send_request())
        down = asyncio.create_task(self._return_answer())
        try:
            await asyncio.wait((up, down), return_when=asyncio.FIRST_COMPLETED)
            if not down.done() and not up.cancelled():
                up.result()  # may raise
            return await down
        finally:
            await cancel(down)
            await cancel(self._up)  # not always `up`: _stream replaces it

    async def _send_request(self) -> None:
        """Send the body; then watch whether the client closes, to tell Docker."""
        try:
            if not await copy(self._client, self._docker.stream, self._body):
                await self._docker.stream.end()
                return
            self._has_sent.set()
            if self._is_stream:
                await copy_to_end(self._client, self._docker)
                return
            while len(self._client.buffer) < _AHEAD_LIMIT:
                if not await self._client.fill():
                    if not self._client.buffer:
                        await self._docker.stream.end()
                    return
        except Malformed as error:
            raise Hangup(f"sends what is no body: {error.message}") from error
        except OSError:
            # Either side may be gone. Docker may have answered already, so only end the request.
            await self._docker.stream.end()

    async def _return_answer(self) -> bool:
        """Pass interim answers and the final one."""
        try:
            data, head = await self._read_answer()
            holder = self._holder
            body = await self._read_answer_body(head) if holder and head and self._may_be_held(head) else None
        except (Malformed, OSError) as error:
            return await self._fail(f"Docker's answer cannot be understood: {error}")
        if head is None:
            return await self._fail("Docker closed the connection without an answer")
        if holder is not None and body is not None:
            return await self._conclude(holder, head, body)
        if head.status == HTTPStatus.SWITCHING_PROTOCOLS or head.framing.is_until_close:
            await self._client.stream.send(data)
            await self._stream()
            return False
        if not await self._copy_answer(data, head):
            return False
        return await self._wait_for_request() and self._request.keeps_alive and head.keeps_alive

    async def _read_answer(self) -> tuple[bytes, AnswerHead | None]:
        while True:
            data = await self._docker.read_head(HEAD_LIMIT)
            if data is None:
                return b"", None
            head = parse_answer(data, method=self._request.method)
            if not head.is_interim:
                return data, head
            await self._client.stream.send(data)

    async def _fail(self, reason: str) -> bool:
        answer = error_answer(HTTPStatus.BAD_GATEWAY, f"weave proxy: {reason}")
        await self._client.stream.send(write_answer(answer, self._request, closes=True))
        return False

    async def _copy_answer(self, data: bytes, head: AnswerHead) -> bool:
        """Send the head together with what has come of the body, so that the client wakes up once."""
        body = BodyParser(head.framing)
        try:
            with memoryview(bytes(self._docker.buffer)) as view:
                taken = body.feed(view)
                await self._client.stream.send(data + view[:taken])
            del self._docker.buffer[:taken]
            return await copy(self._docker, self._client.stream, body)
        except Malformed as error:
            raise Hangup(f"gets an answer from Docker that is none: {error.message}") from error

    def _may_be_held(self, head: AnswerHead) -> bool:
        """Whether it is no stream. In HTTP/1.0, every answer may last until the connection closes."""
        if head.status == HTTPStatus.SWITCHING_PROTOCOLS:
            return False
        return not head.framing.is_until_close or self._request.minor == 0

    async def _read_answer_body(self, head: AnswerHead) -> bytes | None:
        """Read the whole body; returns None and leaves it unread if it is too large to be changed."""
        parser = BodyParser(head.framing)
        coded = await self._docker.read_body(parser, BODY_LIMIT)
        if len(coded) > BODY_LIMIT:
            self._docker.buffer[:0] = coded
            return None
        if not parser.is_complete and not head.framing.is_until_close:
            raise Malformed("it ends in the middle")
        body = Body()
        with memoryview(coded) as view:
            BodyParser(head.framing, sink=body.add).feed(view)
        return bytes(body.data)

    async def _conclude(self, holder: Exchange, head: AnswerHead, body: bytes) -> bool:
        keeps_alive = self._request.keeps_alive and head.keeps_alive and not head.framing.is_until_close
        told = Answer(status=head.status, reason=head.reason, headers=head.headers, body=body)
        try:
            told = await holder.conclude(told)
        except Refusal as error:
            told = error_answer(error.status, str(error))
        except Exception as error:
            log.exception("%s %s: unexpected error", self._request.method, self._request.target)
            told = error_answer(HTTPStatus.INTERNAL_SERVER_ERROR, f"weave proxy: {error!r}")
        await self._client.stream.send(write_answer(told, self._request, closes=not keeps_alive))
        return await self._wait_for_request() and keeps_alive

    async def _stream(self) -> None:
        """Copy everything both ways, until Docker closes and then the client."""
        self._is_stream = True
        if self._has_sent.is_set():
            if self._up is not None:
                await cancel(self._up)
            self._up = asyncio.create_task(copy_to_end(self._client, self._docker))
        await copy_to_end(self._docker, self._client)
        if self._up is not None:
            await asyncio.wait((self._up,))

    async def _wait_for_request(self) -> bool:
        """Wait until Docker has the whole request, as it may answer earlier; returns False if it closes."""
        if self._body.is_complete or self._has_sent.is_set():
            return True
        sent = asyncio.create_task(self._has_sent.wait())
        ended = asyncio.create_task(self._docker.stream.readable())
        try:
            await asyncio.wait((sent, ended), return_when=asyncio.FIRST_COMPLETED)
            return sent.done()
        finally:
            await cancel(sent, ended)
