"""Accepts clients, serves each in its own task, and opens connections to Docker for them."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.errors import DockerError, UsageError, describe_error
from weave_cli.daemon.tasks import cancel
from weave_cli.proxy.http.connection import ClientConnection, ClientTimeouts
from weave_cli.proxy.http.exchange import Rewriter
from weave_cli.proxy.http.listening import Listener
from weave_cli.proxy.http.relay import Hangup
from weave_cli.proxy.http.streams import Stream, TlsStream
from weave_cli.proxy.options import TlsOptions

log = logging.getLogger(__name__)

_DIAL_LIMIT_S: Final = 10.0
_DIAL_PAUSE_S: Final = 0.01
_HANDSHAKE_S: Final = 30.0
#: TLS handshakes at the same time. Further ones end the oldest, as a normal handshake takes milliseconds.
_MAX_HANDSHAKES: Final = 100
#: Time for running calls at shutdown.
_GRACE_S: Final = 3.0
_GRACE_STEP_S: Final = 0.05


class ProxyServer:
    """Serves the clients of all listeners."""

    def __init__(
        self,
        listeners: Sequence[Listener],
        docker_socket: str,
        rewriter: Rewriter,
        *,
        tls: ssl.SSLContext | None = None,
        timeouts: ClientTimeouts | None = None,
    ) -> None:
        """tls: for TCP listeners."""
        self._listeners = list(listeners)
        self._docker_socket = docker_socket
        self._rewriter = rewriter
        self._tls = tls
        self._timeouts = timeouts
        self._served: dict[asyncio.Task[None], ClientConnection | None] = {}
        self._accepting: list[asyncio.Task[None]] = []
        """One for each listener."""
        self._handshakes: list[asyncio.Timeout] = []
        """Their timeouts, oldest first."""

    def start(self) -> None:
        for listener in self._listeners:
            self._accepting.append(asyncio.create_task(listener.serve(partial(self._on_client, listener))))

    async def stop(self) -> None:
        """Accept no more clients, give running calls a moment, then close their connections."""
        await cancel(*self._accepting)
        for listener in self._listeners:
            listener.close()
        steps = int(_GRACE_S / _GRACE_STEP_S)
        for _ in range(steps):
            busy = [task for task, one in self._served.items() if one is not None and not one.is_idle]
            if not busy:
                break
            await asyncio.wait(busy, timeout=_GRACE_STEP_S)
        await cancel(*self._served)

    async def dial(self) -> Stream:
        """Connect to Docker; raises DockerError."""
        opened = socket.socket(socket.AF_UNIX)
        opened.setblocking(False)
        try:
            async with asyncio.timeout(_DIAL_LIMIT_S):
                while True:
                    try:
                        opened.connect(self._docker_socket)
                    except BlockingIOError:  # its backlog is full
                        await asyncio.sleep(_DIAL_PAUSE_S)
                    else:
                        return Stream(opened)
        except OSError as error:
            opened.close()
            reason = "it takes no connections" if isinstance(error, TimeoutError) else _reason_of(error)
            raise DockerError(
                f"cannot reach Docker at unix://{self._docker_socket}: {reason}",
                hint="Is the Docker daemon running?",
            ) from None

    def _on_client(self, listener: Listener, opened: socket.socket) -> None:
        task = asyncio.create_task(self._serve(opened, listener))
        self._served[task] = None
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[None]) -> None:
        del self._served[task]
        if not task.cancelled() and (problem := task.exception()) is not None:
            log.error("unexpected error", exc_info=problem)

    async def _serve(self, opened: socket.socket, listener: Listener) -> None:
        who = _describe(opened, listener)
        try:
            client = await self._open_stream(opened, listener)
        except OSError as error:
            opened.close()
            log.info("refused %s: %s", who, _reason_of(error))
            return
        connection = ClientConnection(client, self.dial, self._rewriter, timeouts=self._timeouts)
        task = asyncio.current_task()
        assert task is not None
        self._served[task] = connection
        try:
            await connection.serve()
        except Hangup as error:
            log.info("closed the connection of %s: it %s", who, error)
        except OSError as error:
            log.debug("%s: connection lost: %s", who, _reason_of(error))

    async def _open_stream(self, opened: socket.socket, listener: Listener) -> Stream:
        if listener.place.path is not None:
            return Stream(opened)
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if self._tls is None:
            return Stream(opened)
        line = TlsStream(opened, self._tls)
        async with asyncio.timeout(_HANDSHAKE_S) as limit:
            self._handshakes.append(limit)
            if len(self._handshakes) > _MAX_HANDSHAKES:
                self._handshakes.pop(0).reschedule(0)
            try:
                await line.handshake()
            finally:
                if limit in self._handshakes:
                    self._handshakes.remove(limit)
        return line


def _describe(opened: socket.socket, listener: Listener) -> str:
    if listener.place.path is None:
        with suppress(OSError):
            address, port = opened.getpeername()[:2]
            return f"client {address}:{port} of {listener.place}"
    return f"a client of {listener.place}"


def _reason_of(problem: BaseException) -> str:
    if isinstance(problem, TimeoutError):
        return "no handshake in time"
    if isinstance(problem, ssl.SSLError):
        return f"TLS: {problem.reason or problem}"
    return (problem.strerror if isinstance(problem, OSError) else None) or describe_error(problem)


def make_context(options: TlsOptions) -> ssl.SSLContext:
    """Raises UsageError with the name of an unusable file."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        context.load_cert_chain(options.certificate, options.key)
    except OSError as error:
        raise UsageError(
            f"cannot use certificate {options.certificate} with key {options.key}: {_words(error)}",
            hint="Give a pair of PEM files with --tlscert and --tlskey.",
        ) from None
    if options.ca is not None:
        try:
            context.load_verify_locations(options.ca)
        except OSError as error:
            raise UsageError(
                f"cannot use the certificates of {options.ca}: {_words(error)}",
                hint="Give a PEM file with --tlscacert.",
            ) from None
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def _words(problem: OSError) -> str:
    if isinstance(problem, ssl.SSLError):
        return problem.reason or "it is no PEM"
    return problem.strerror or str(problem)
