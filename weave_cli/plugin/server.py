"""HTTP server for Docker's driver calls, one Unix socket per driver.

Docker wastes 15 s on each `<driver>.sock` without a listener. So a socket file appears only when it is
listening, replaces a dead one atomically, and is removed however the plugin ends. The files of sockets from
systemd stay, because systemd keeps listening on them.

Docker repeats a call intact only if it could not connect. So each connection carries one call, and the server
responds on all established connections before it stops. It also completes a handshake that has begun.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from http import HTTPStatus
from typing import Any, Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

from weave_cli.base.errors import WeaveError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.engine.restarts.plugin_handshake import IS_STOPPING, Handshake
from weave_cli.plugin.listener import BACKLOG, DriverSocket, listen
from weave_cli.plugin.protocol import BadRequestError

log = logging.getLogger(__name__)

CallHandler = Callable[[Mapping[str, Any]], Awaitable[dict[str, Any]]]

#: Docker waits forever for a response, and locks the container meanwhile.
DEADLINE_S: Final = 10.0

#: The plugin does not need the ports, and parsing many takes seconds.
_PORTS: Final = re.compile(rb'("com\.docker\.network\.(?:portmap|endpoint\.exposedports)":)\[[^]]*]')
#: Docker sends all published and exposed ports of a container: 16 MB for the whole port range.
_MAX_BODY_SIZE: Final = 1 << 26
#: How long established connections may delay a stop. systemd kills the plugin after ten seconds.
_DRAIN_LIMIT_S: Final = 5.0
_POLL_S: Final = 0.01
#: aiohttp waits twice this long before it cancels the calls in progress.
_SHUTDOWN_LIMIT_S: Final = 0.5
_deadline: ContextVar[asyncio.Timeout] = ContextVar("deadline")


@contextmanager
def pausing_deadline() -> Iterator[None]:
    """Do not count the block's time against the call's deadline. The block needs a limit of its own."""
    deadline, now = _deadline.get(), asyncio.get_running_loop().time
    remaining_s = (deadline.when() or 0) - now()
    deadline.reschedule(None)
    try:
        yield
    finally:
        deadline.reschedule(now() + remaining_s)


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
        """Create a server for the socket at `path`.

        calls: the handlers by method, as in `NetworkDriver.Join`.
        listener: a socket that already listens at `path`.
        """
        self.path = path
        self._socket = listener
        self._calls = calls
        self._deadline_s = deadline_s
        self._handshake = Handshake()
        self._server: asyncio.Server | None = None
        application = web.Application(client_max_size=_MAX_BODY_SIZE)
        application.router.add_route("*", "/{call:.*}", self._handle)
        self._runner = web.AppRunner(
            application,
            access_log=None,
            handler_cancellation=False,  # a call is completed even if Docker disconnects
            shutdown_timeout=_SHUTDOWN_LIMIT_S,
        )
        self._keeper: asyncio.Task[None] | None = None
        """Recreates the socket file if it is deleted."""

    async def start(self) -> None:
        """Start serving. Raises HostError if another process listens on the path, or it is not writable."""
        await self._runner.setup()
        await self._accept_on(self._socket or listen(self.path))
        self._keeper = supervise("driver socket", lambda: keep_socket(self.path, self._listen_again))
        log.info("Listening on %s", self.path)

    async def _accept_on(self, listener: DriverSocket) -> None:
        self._socket = listener
        assert self._runner.server is not None
        # Not create_unix_server: since Python 3.13 it removes the socket file, which may belong to systemd.
        self._server = await asyncio.get_running_loop().create_server(
            self._runner.server, sock=listener.socket, backlog=BACKLOG
        )

    async def _listen_again(self) -> None:
        previous = self._server
        await self._accept_on(listen(self.path))
        if previous is not None:
            previous.close()  # established connections stay open

    async def finish_handshake(self) -> None:
        """Refuse new handshakes, and wait for the end of one that has begun. Precedes `stop_accepting`."""
        self._handshake.refuse_new()
        while self._handshake.is_pending(asyncio.get_running_loop().time()):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)

    def stop_accepting(self) -> None:
        """Leave new calls to the next process: Docker repeats them, or they wait in systemd's socket.

        Removes the socket file, unless it is systemd's or another process has replaced it. Idempotent.
        """
        if self._keeper is not None:
            self._keeper.cancel()
        if self._socket is not None and self._server is not None:
            self._socket.unlink(self.path)
            # Closing the server would reset the connections that it has not accepted yet.
            asyncio.get_running_loop().remove_reader(self._socket.socket)

    async def stop(self) -> None:
        """Refuse new calls, and finish those for which Docker has connected."""
        await self.finish_handshake()
        self.stop_accepting()
        if self._server is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_DRAIN_LIMIT_S):
                    await self._drain()
            self._server.close()
            self._server = None
        if self._runner.server is not None:
            await self._runner.cleanup()

    async def _drain(self) -> None:
        protocol_factory = self._runner.server
        assert self._socket is not None and protocol_factory is not None
        if not self._socket.belongs_to_systemd:
            with suppress(OSError):  # the queue is empty
                while True:
                    connection, _ = self._socket.socket.accept()
                    await asyncio.get_running_loop().connect_accepted_socket(protocol_factory, connection)
        await asyncio.sleep(_POLL_S)  # asyncio registers the connections that it has just accepted
        while protocol_factory.connections:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)

    async def _handle(self, request: web.Request) -> web.Response:
        response = await self._dispatch(request)
        response.force_close()
        return response

    async def _dispatch(self, request: web.Request) -> web.Response:
        name = request.match_info["call"]
        call = self._calls.get(name) if request.method == "POST" else None
        if call is None:
            return web.Response(status=HTTPStatus.NOT_FOUND, text="404 page not found\n")
        now = asyncio.get_running_loop().time()
        if not self._handshake.admit(name, request.headers.get("Accept", ""), now):
            return _failure(name, f"{IS_STOPPING}: try again when it runs")
        try:
            async with asyncio.timeout(self._deadline_s) as deadline:
                _deadline.set(deadline)
                return await _run(name, call, request)
        except TimeoutError:
            return _failure(name, f"the weave plugin timed out after {self._deadline_s:.0f} s")


async def _run(name: str, call: CallHandler, request: web.Request) -> web.Response:
    """Turn any outcome of the call into a reply, except for TimeoutError."""
    try:
        return _respond(HTTPStatus.OK, await call(_parse_body(await _read_body(request))))
    except BadRequestError as error:
        log.warning("%s: bad request: %s", name, error)
        return web.Response(status=HTTPStatus.BAD_REQUEST, text=f"{escape_line(str(error))}\n")
    except TimeoutError:
        raise
    except WeaveError as error:
        return _failure(name, f"{error.message}. {error.hint}" if error.hint else error.message)
    except Exception as error:
        log.exception("%s failed", name)
        return _failure(name, f"internal error in the weave plugin: {error!r}")


async def _read_body(request: web.Request) -> bytes:
    if (request.content_length or 0) > _MAX_BODY_SIZE:
        raise BadRequestError(f"the body is longer than {_MAX_BODY_SIZE} bytes")
    try:
        return await request.read()
    except (ConnectionError, HttpProcessingError, web.HTTPException, web.RequestPayloadError) as error:
        raise BadRequestError(f"cannot read the body: {error}") from error


def _parse_body(data: bytes) -> Mapping[str, Any]:
    """Parse the JSON object. Docker sends an empty body with some calls."""
    try:
        return Json.parse(_PORTS.sub(rb"\1[]", data)).fields() if data else {}
    except JsonSyntaxError as error:
        raise BadRequestError(f"the body is not valid JSON: {error}") from error
    except JsonError as error:
        raise BadRequestError("the body is not a JSON object") from error


def _failure(name: str, text: str) -> web.Response:
    """Log a failed call and return its error response.

    With status 500, Docker always reads "Err". With 200, the field's name depends on the call.
    """
    log.warning("%s failed: %s", name, text)
    return _respond(HTTPStatus.INTERNAL_SERVER_ERROR, {"Err": text})


def _respond(status: HTTPStatus, reply: Mapping[str, Any]) -> web.Response:
    return web.Response(
        status=status, body=f"{json.dumps(reply)}\n".encode(), content_type="application/json"
    )
