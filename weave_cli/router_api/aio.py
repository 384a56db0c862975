"""AsyncRouterClient: the router's HTTP API for daemons, on aiohttp. Knows no Docker and no plugin.

Connections are kept open between calls. Cancelling a call closes its connection, and the router then gives up
what it was waiting for.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Final, ParamSpec, Self, TypeVar

import aiohttp
from yarl import URL

from weave_cli.base.errors import describe_error
from weave_cli.router_api import endpoints
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.responses import Answer
from weave_cli.router_api.sync import RouterUnreachable
from weave_cli.router_api.ways import find_control_socket

P = ParamSpec("P")
T = TypeVar("T")

#: Users read it in the error of `docker run`; containers/recovery.py looks for it there.
ABSENT: Final = "the weave router is not running; start it with 'weave launch'"

_CONNECT_TIMEOUT_S: Final = 3.0
_ANSWER_TIMEOUT_S: Final = 5.0
_KEEP_OPEN_S: Final = 60.0


def _method(
    endpoint: Callable[P, Call[T]],
) -> Callable[Concatenate[AsyncRouterClient, P], Coroutine[Any, Any, T]]:
    """A method that sends the call, with the same arguments."""

    async def send(client: AsyncRouterClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return await client.send(endpoint(*arguments, **options))

    return send


class AsyncRouterClient:
    """One client for a whole daemon; use it as an async context manager, or call `close`.

    Most methods are described in `endpoints`.
    """

    def __init__(self, address: str) -> None:
        """address: `ip:port` of the API."""
        self._address = address
        self._base = f"http://{address}"
        self._sessions: dict[str | None, aiohttp.ClientSession] = {}
        """By the path of the router's socket; None: over TCP."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        while self._sessions:
            await self._sessions.popitem()[1].close()

    contact = _method(endpoints.get_contact)
    own_name = _method(endpoints.get_own_name)
    default_subnet = _method(endpoints.get_default_subnet)
    find_subnet6 = _method(endpoints.find_subnet6)
    allocate = _method(endpoints.allocate)
    claim = _method(endpoints.claim)
    release = _method(endpoints.release_anonymous)
    release_all = _method(endpoints.release_all)
    list_owned = _method(endpoints.list_owned)
    list_names = _method(endpoints.list_names)
    add_name = _method(endpoints.add_name)
    remove_names = _method(endpoints.remove_names)
    list_network_entries = _method(endpoints.list_network_entries)
    ensure_isolated_network = _method(endpoints.ensure_isolated_network)
    drop_isolated_network = _method(endpoints.drop_isolated_network)

    async def allocator_status(self) -> str | None:
        """As in `awaiting consensus (...)`; None without an allocator."""
        return await self.send(endpoints.get_allocator_status(), timeout_s=1.0)

    async def send(self, call: Call[T], *, timeout_s: float = _ANSWER_TIMEOUT_S) -> T:
        """The result of the call. Raises RouterUnreachable without an answer, RouterError if refused.

        A waiting call has no time limit but the caller's own.
        """
        limit = aiohttp.ClientTimeout(
            total=None if call.is_waiting else timeout_s, sock_connect=_CONNECT_TIMEOUT_S
        )
        try:
            try:
                answer = await self._ask(call, limit)
            except (aiohttp.ServerDisconnectedError, ConnectionResetError):
                # A router that was restarted has closed the connection that we kept from the one before.
                answer = await self._ask(call, limit)
        except aiohttp.ClientConnectorError as error:
            raise RouterUnreachable(ABSENT) from error
        except TimeoutError as error:
            raise RouterUnreachable(f"the router did not answer {call.method} {call.path} in time") from error
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise RouterUnreachable(
                f"the router did not answer {call.method} {call.path}: {describe_error(error)}"
            ) from error
        return call.read(answer)

    async def _ask(self, call: Call[T], limit: aiohttp.ClientTimeout) -> Answer:
        path = find_control_socket(self._address)
        if path is not None:
            try:
                return await self._ask_by(path, call, limit)
            except aiohttp.ClientConnectorError:
                pass  # nobody listens there any more
        return await self._ask_by(None, call, limit)

    async def _ask_by(self, path: str | None, call: Call[T], limit: aiohttp.ClientTimeout) -> Answer:
        url = URL(self._base + call.target, encoded=True)
        async with self._opened(path).request(
            call.method, url, data=call.body, headers=call.headers, timeout=limit, allow_redirects=False
        ) as response:
            return Answer(
                status=response.status,
                text=await response.text(encoding="utf-8", errors="replace"),
                instance=response.headers.get(endpoints.INSTANCE_HEADER, ""),
            )

    def _opened(self, path: str | None) -> aiohttp.ClientSession:
        if path not in self._sessions:
            # No limit: every allocation that waits holds a connection.
            connector = (
                aiohttp.TCPConnector(limit=0, keepalive_timeout=_KEEP_OPEN_S)
                if path is None
                else aiohttp.UnixConnector(path, limit=0, keepalive_timeout=_KEEP_OPEN_S)
            )
            self._sessions[path] = aiohttp.ClientSession(connector=connector, loop=asyncio.get_running_loop())
        return self._sessions[path]
