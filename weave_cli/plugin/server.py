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
from typing import Any, Final

from aiohttp import web

from weave_cli.base.errors import WeaveError
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.plugin.listener import BACKLOG, DriverSocket, listen
from weave_cli.plugin.protocol import BadRequestError

log = logging.getLogger(__name__)

CallHandler = Callable[[Mapping[str, Any]], Awaitable[dict[str, Any]]]

#: Docker waits forever for a response, and locks the container meanwhile.
DEADLINE_S: Final = 10.0

#: Docker sends all published and exposed ports of a container: 16 MB for the whole port range.
_BODY_LIMIT_BYTES: Final = 1 << 26
#: The plugin does not need the ports, and parsing many takes seconds.
_PORTS: Final = re.compile(rb'("com\.docker\.network\.(?:portmap|endpoint\.exposedports)":)\[[^]]*]')
_KEEPALIVE_S: Final = 3600.0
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
        self._runner: web.ServerRunner | None = None
        self._site: web.SockSite | None = None
        self._keeper: asyncio.Task[None] | None = None
        """Recreates the socket file if it is deleted."""

    async def start(self) -> None:
        """Raises HostError if another process listens there, or the path is not writable."""
        listener = self._socket or listen(self.path)
        server = web.Server(self._handle, access_log=None, keepalive_timeout=_KEEPALIVE_S)
        self._runner = web.ServerRunner(server, shutdown_timeout=_SHUTDOWN_LIMIT_S)
        await self._runner.setup()
        await self._accept_on(listener)
        self._keeper = asyncio.create_task(keep_socket(self.path, self._listen_again))
        log.info("Listening on %s", self.path)

    async def _accept_on(self, listener: DriverSocket) -> None:
        assert self._runner is not None
        self._socket = listener
        self._site = web.SockSite(self._runner, listener.socket, backlog=BACKLOG)
        await self._site.start()

    async def _listen_again(self) -> None:
        previous = self._site
        await self._accept_on(listen(self.path))
        if previous is not None:
            await previous.stop()  # established connections stay open

    def unlink(self) -> None:
        """Remove the socket file permanently, unless another process has replaced it. Idempotent."""
        if self._keeper is not None:
            self._keeper.cancel()
        if self._socket is not None:
            self._socket.unlink(self.path)

    async def stop(self) -> None:
        """Refuse new calls and finish those in progress."""
        self.unlink()
        if self._runner is not None:
            await self._runner.cleanup()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        name = request.path.removeprefix("/")
        call = self._calls.get(name) if request.method == "POST" else None
        if call is None:
            return web.Response(status=404, text="404 page not found\n")
        try:
            async with asyncio.timeout(self._deadline_s):
                return _respond(200, await call(await _read_body(request)))
        except BadRequestError as error:
            log.warning("%s: bad request: %s", name, error)
            return web.Response(status=400, text=f"{error}\n")
        except TimeoutError:
            return _failure(name, f"the weave plugin timed out after {self._deadline_s:.0f} s")
        except WeaveError as error:
            return _failure(name, f"{error.message}. {error.hint}" if error.hint else error.message)
        except Exception as error:
            log.exception("%s failed", name)
            return _failure(name, f"internal error in the weave plugin: {error!r}")


async def _read_body(request: web.BaseRequest) -> Mapping[str, Any]:
    """Parse the JSON object. Docker sends an empty body with some calls."""
    data = bytearray()
    is_too_long = (request.content_length or 0) > _BODY_LIMIT_BYTES
    while not is_too_long and (chunk := await request.content.readany()):
        data += chunk
        is_too_long = len(data) > _BODY_LIMIT_BYTES
    if is_too_long:
        raise BadRequestError(f"the body is longer than {_BODY_LIMIT_BYTES} bytes")
    try:
        body = json.loads(_PORTS.sub(rb"\1[]", data)) if data else {}
    except (ValueError, RecursionError) as error:
        raise BadRequestError(f"the body is not valid JSON: {error}") from error
    if not isinstance(body, dict):
        raise BadRequestError("the body is not a JSON object")
    return body


def _failure(name: str, text: str) -> web.Response:
    """Uses status 500, where Docker always reads "Err"; with 200 the field's name depends on the call."""
    log.warning("%s failed: %s", name, text)
    return _respond(500, {"Err": text})


def _respond(status: int, reply: Mapping[str, Any]) -> web.Response:
    body = json.dumps(reply).encode() + b"\n"
    return web.Response(status=status, body=body, content_type="application/json")
