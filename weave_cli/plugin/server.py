"""HTTP server for Docker's driver calls, one Unix socket per driver.

Docker wastes 15 s on each `<driver>.sock` without a listener. So a socket file appears only when it is
listening, replaces a dead one atomically, and is removed however the plugin ends. The files of sockets from
systemd stay, because systemd keeps listening on them.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from weave_cli.base.errors import WeaveError
from weave_cli.daemon.tasks import cancel
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.net.http1 import MalformedMessageError
from weave_cli.plugin.http_connection import HttpConnection, Reply
from weave_cli.plugin.listener import BACKLOG, DriverSocket, listen
from weave_cli.plugin.protocol import BadRequestError

log = logging.getLogger(__name__)

CallHandler = Callable[[Mapping[str, Any]], Awaitable[dict[str, Any]]]

#: Docker waits forever for a response, and locks the container meanwhile.
DEADLINE_S: Final = 10.0

#: The plugin does not need the ports, and parsing many takes seconds.
_PORTS: Final = re.compile(rb'("com\.docker\.network\.(?:portmap|endpoint\.exposedports)":)\[[^]]*]')
_SHUTDOWN_LIMIT_S: Final = 1.0


def always(reply: dict[str, Any]) -> CallHandler:
    """Return a handler with a constant reply."""

    async def handle(_body: Mapping[str, Any]) -> dict[str, Any]:
        return reply

    return handle


class DriverServer:
    """Serves one driver's calls on its socket."""

    def __init__(
        self,
        path: str,
        calls: Mapping[str, CallHandler],
        *,
        deadline_s: float = DEADLINE_S,
        listener: DriverSocket | None = None,
    ) -> None:
        """calls: by method, as in `NetworkDriver.Join`; listener: a socket that already listens at `path`."""
        self.path = path
        self._socket = listener
        self._calls = calls
        self._deadline_s = deadline_s
        self._server: asyncio.Server | None = None
        self._connections: set[asyncio.Task[None]] = set()
        self._busy: set[asyncio.Task[None]] = set()
        """The connections with a call in progress."""
        self._is_stopping = False
        self._keeper: asyncio.Task[None] | None = None
        """Recreates the socket file if it is deleted."""

    async def start(self) -> None:
        """Raises HostError if another process listens there, or the path is not writable."""
        await self._accept_on(self._socket or listen(self.path))
        self._keeper = asyncio.create_task(keep_socket(self.path, self._listen_again))
        log.info("Listening on %s", self.path)

    async def _accept_on(self, listener: DriverSocket) -> None:
        self._socket = listener
        # Not start_unix_server: since Python 3.13 it removes the socket file, which may belong to systemd.
        self._server = await asyncio.start_server(self._on_client, sock=listener.socket, backlog=BACKLOG)

    async def _listen_again(self) -> None:
        previous = self._server
        await self._accept_on(listen(self.path))
        if previous is not None:
            previous.close()  # established connections stay open

    def unlink(self) -> None:
        """Remove the socket file permanently, unless another process has replaced it. Idempotent."""
        if self._keeper is not None:
            self._keeper.cancel()
        if self._socket is not None:
            self._socket.unlink(self.path)

    async def stop(self) -> None:
        """Refuse new calls and finish those in progress."""
        self.unlink()
        self._is_stopping = True
        if self._server is not None:
            self._server.close()
        await cancel(*self._connections - self._busy)
        if self._connections:
            await asyncio.wait(self._connections, timeout=_SHUTDOWN_LIMIT_S)
        await cancel(*self._connections)

    def _on_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(HttpConnection(reader, writer)))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _serve(self, connection: HttpConnection) -> None:
        """Respond to one call after the other. A call is completed even if Docker disconnects meanwhile."""
        task = asyncio.current_task()
        assert task is not None
        keeps_alive = True
        with suppress(OSError, EOFError):
            while keeps_alive and not self._is_stopping:
                await connection.wait_for_request()
                self._busy.add(task)
                try:
                    keeps_alive = await connection.send(await self._handle(connection))
                finally:
                    self._busy.discard(task)

    async def _handle(self, connection: HttpConnection) -> Reply:
        name = "reading a request"
        try:
            async with asyncio.timeout(self._deadline_s):
                head, body = await connection.read_request()
                name = head.target.partition("?")[0].removeprefix("/")
                call = self._calls.get(name) if head.method == "POST" else None
                if call is None:
                    return Reply(HTTPStatus.NOT_FOUND, "404 page not found\n")
                return await _run(name, call, body)
        except MalformedMessageError as error:
            log.warning("malformed HTTP request: %s", error)
            return Reply(HTTPStatus.BAD_REQUEST, f"{error}\n")
        except TimeoutError:
            return _failure(name, f"the weave plugin timed out after {self._deadline_s:.0f} s")


async def _run(name: str, call: CallHandler, body: bytearray) -> Reply:
    """Turn any outcome of the call into a reply, except for TimeoutError."""
    try:
        return _respond(HTTPStatus.OK, await call(_parse_body(body)))
    except BadRequestError as error:
        log.warning("%s: bad request: %s", name, error)
        return Reply(HTTPStatus.BAD_REQUEST, f"{error}\n")
    except TimeoutError:
        raise
    except WeaveError as error:
        return _failure(name, f"{error.message}. {error.hint}" if error.hint else error.message)
    except Exception as error:
        log.exception("%s failed", name)
        return _failure(name, f"internal error in the weave plugin: {error!r}")


def _parse_body(data: bytearray) -> Mapping[str, Any]:
    """Parse the JSON object. Docker sends an empty body with some calls."""
    try:
        body = json.loads(_PORTS.sub(rb"\1[]", data)) if data else {}
    except (ValueError, RecursionError) as error:
        raise BadRequestError(f"the body is not valid JSON: {error}") from error
    if not isinstance(body, dict):
        raise BadRequestError("the body is not a JSON object")
    return body


def _failure(name: str, text: str) -> Reply:
    """Uses status 500, where Docker always reads "Err"; with 200 the field's name depends on the call."""
    log.warning("%s failed: %s", name, text)
    return _respond(HTTPStatus.INTERNAL_SERVER_ERROR, {"Err": text})


def _respond(status: HTTPStatus, reply: Mapping[str, Any]) -> Reply:
    return Reply(status, f"{json.dumps(reply)}\n", "application/json")
