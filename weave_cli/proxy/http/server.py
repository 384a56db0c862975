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

from weave_cli.base.errors import DockerError, describe_error
from weave_cli.base.host_port import join_host_port
from weave_cli.daemon.descriptors import find_capacity
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.proxy.http.connection import ClientConnection, ClientTimeouts
from weave_cli.proxy.http.exchange import Rewriter
from weave_cli.proxy.http.listening import Listener
from weave_cli.proxy.http.relay import RelayAbortedError
from weave_cli.proxy.http.streams import Stream
from weave_cli.proxy.http.tls import TlsStream

log = logging.getLogger(__name__)

_DIAL_TIMEOUT_S: Final = 10.0
_DIAL_RETRY_S: Final = 0.01
_HANDSHAKE_TIMEOUT_S: Final = 30.0
#: Concurrent TLS handshakes. Beyond this the oldest is aborted, since a normal handshake takes milliseconds.
_MAX_HANDSHAKES: Final = 100
#: Time for requests in progress to finish at shutdown.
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
        tls: ssl.SSLContext | None,
        timeouts: ClientTimeouts | None = None,
    ) -> None:
        """Create the proxy's server.

        `tls` applies to TCP listeners only.
        """
        self._listeners = list(listeners)
        self._docker_socket = docker_socket
        self._rewriter = rewriter
        self._tls = tls
        self._timeouts = timeouts
        self._connections: dict[asyncio.Task[None], ClientConnection | None] = {}
        self._accepting: list[asyncio.Task[None]] = []
        """The tasks that accept connections, one for each listener."""
        self._handshakes: list[asyncio.Timeout] = []
        """The timeouts of the handshakes in progress, oldest first."""

    def start(self) -> None:
        for listener in self._listeners:
            serve = partial(listener.serve, partial(self._on_client, listener))
            self._accepting.append(supervise(f"socket {listener.place}", serve))

    async def stop(self) -> None:
        """Stop accepting, give requests in progress a grace period, then close all connections."""
        await cancel(*self._accepting)
        for listener in self._listeners:
            listener.close()
        for _ in range(int(_GRACE_S / _GRACE_STEP_S)):
            busy = [task for task, conn in self._connections.items() if conn is not None and not conn.is_idle]
            if not busy:
                break
            await asyncio.wait(busy, timeout=_GRACE_STEP_S)
        await cancel(*self._connections)

    async def dial(self) -> Stream:
        """Connect to Docker; raises DockerError."""
        sock = socket.socket(socket.AF_UNIX)
        sock.setblocking(False)
        try:
            async with asyncio.timeout(_DIAL_TIMEOUT_S):
                while True:
                    try:
                        sock.connect(self._docker_socket)
                    except BlockingIOError:  # its backlog is full
                        await asyncio.sleep(_DIAL_RETRY_S)
                    else:
                        return Stream(sock)
        except OSError as error:
            sock.close()
            reason = (
                "it is not accepting connections" if isinstance(error, TimeoutError) else _reason_of(error)
            )
            raise DockerError(
                f"cannot reach Docker at unix://{self._docker_socket}: {reason}",
                hint="Is the Docker daemon running?",
            ) from None

    def _on_client(self, listener: Listener, sock: socket.socket) -> None:
        task = asyncio.create_task(self._serve(sock, listener))
        self._connections[task] = None
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[None]) -> None:
        del self._connections[task]
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("unexpected error", exc_info=error)

    async def _serve(self, sock: socket.socket, listener: Listener) -> None:
        client_name = _describe_client(sock, listener)
        try:
            client = await self._open_stream(sock, listener)
        except OSError as error:
            sock.close()
            log.info("refused %s: %s", client_name, _reason_of(error))
            return
        connection = ClientConnection(client, self.dial, self._rewriter, timeouts=self._timeouts)
        task = asyncio.current_task()
        assert task is not None
        self._connections[task] = connection
        try:
            await connection.serve()
        except RelayAbortedError as error:
            log.info("closed the connection of %s: %s", client_name, error)
        except OSError as error:
            log.debug("%s: connection lost: %s", client_name, _reason_of(error))

    async def _open_stream(self, sock: socket.socket, listener: Listener) -> Stream:
        if listener.place.path is not None:
            return Stream(sock)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if self._tls is None:
            return Stream(sock)
        stream = TlsStream(sock, self._tls)
        async with asyncio.timeout(_HANDSHAKE_TIMEOUT_S) as timeout:
            self._handshakes.append(timeout)
            if len(self._handshakes) > find_capacity(_MAX_HANDSHAKES):
                self._handshakes.pop(0).reschedule(0)
            try:
                await stream.handshake()
            finally:
                if timeout in self._handshakes:
                    self._handshakes.remove(timeout)
        return stream


def _describe_client(sock: socket.socket, listener: Listener) -> str:
    if listener.place.path is None:
        with suppress(OSError):
            address, port = sock.getpeername()[:2]
            return f"client {join_host_port(address, port)} of {listener.place}"
    return f"a client of {listener.place}"


def _reason_of(error: BaseException) -> str:
    if isinstance(error, TimeoutError):
        return "handshake timed out"
    if type(error).__module__ == "ssl":
        return f"TLS: {getattr(error, 'reason', None) or error}"
    return (error.strerror if isinstance(error, OSError) else None) or describe_error(error)
