"""Asynchronous client of the router's HTTP API, for daemons.

Connections are reused. Cancelling a call closes its connection, which cancels the request in the router.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Concatenate, Final, ParamSpec, Self, TypeVar

import aiohttp
from yarl import URL

from weave_cli.base.errors import RouterError, describe_error
from weave_cli.router_api import endpoints
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.error_reasons import ERROR_HEADER
from weave_cli.router_api.responses import AllocatorStatus, Response
from weave_cli.router_api.sync import RouterUnreachableError, find_control_socket

P = ParamSpec("P")
T = TypeVar("T")

#: Appears in the error of `docker run`. Docker stores only the text, so engine/recovery.py matches on it.
ROUTER_NOT_RUNNING: Final = "the weave router is not running; start it with 'weave launch'"

_CONNECT_TIMEOUT_S: Final = 3.0
_RESPONSE_TIMEOUT_S: Final = 5.0
_KEEPALIVE_S: Final = 60.0
_STATUS_TIMEOUT_S: Final = 1.0
_REGISTER_RETRY_S: Final = 1.0
#: Routers of 0.2.0 and earlier do not support registration.
_UNSUPPORTED_RETRY_S: Final = 60.0


def _method(
    endpoint: Callable[P, Call[T]],
) -> Callable[Concatenate[AsyncRouterClient, P], Coroutine[Any, Any, T]]:
    """Turn an endpoint into a method that takes the same arguments and sends the call."""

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
        """By path of the router's socket; None for TCP."""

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
    put_container = _method(endpoints.put_container)
    remove_container = _method(endpoints.remove_container)
    list_containers = _method(endpoints.list_containers)
    list_network_entries = _method(endpoints.list_network_entries)
    ensure_isolated_network = _method(endpoints.ensure_isolated_network)
    drop_isolated_network = _method(endpoints.drop_isolated_network)

    async def get_allocator_status(self) -> AllocatorStatus:
        status = await self.send(endpoints.get_allocator_status(), timeout_s=_STATUS_TIMEOUT_S)
        return status or await self.send(endpoints.get_legacy_allocator_status(), timeout_s=_STATUS_TIMEOUT_S)

    async def send(self, call: Call[T], *, timeout_s: float = _RESPONSE_TIMEOUT_S) -> T:
        """Return the result of the call. Raises RouterUnreachableError without a response, else RouterError.

        `timeout_s` does not apply to blocking calls.
        """
        limits = aiohttp.ClientTimeout(
            total=None if call.is_blocking else timeout_s, sock_connect=_CONNECT_TIMEOUT_S
        )
        try:
            try:
                response = await self._request(call, limits)
            except (aiohttp.ServerDisconnectedError, ConnectionResetError):
                # The router was restarted, which closed the connection that we tried to reuse.
                response = await self._request(call, limits)
        except aiohttp.ClientConnectorError as error:
            raise RouterUnreachableError(ROUTER_NOT_RUNNING) from error
        # engine/recovery.py also matches the next two messages in the errors that Docker stores.
        except TimeoutError as error:
            raise RouterUnreachableError(
                f"the router did not answer {call.method} {call.path} in time"
            ) from error
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise RouterUnreachableError(
                f"the router did not answer {call.method} {call.path}: {describe_error(error)}"
            ) from error
        return call.read(response)

    async def _request(self, call: Call[T], limits: aiohttp.ClientTimeout) -> Response:
        path = find_control_socket(self._address)
        if path is not None:
            try:
                return await self._request_via(path, call, limits)
            except aiohttp.ClientConnectorError:
                pass  # stale socket
        return await self._request_via(None, call, limits)

    async def _request_via(self, path: str | None, call: Call[T], limits: aiohttp.ClientTimeout) -> Response:
        url = URL(self._base + call.target, encoded=True)
        async with self._get_session(path).request(
            call.method, url, data=call.body, headers=call.headers, timeout=limits, allow_redirects=False
        ) as response:
            return Response(
                status=response.status,
                text=await response.text(encoding="utf-8", errors="replace"),
                instance=response.headers.get(endpoints.INSTANCE_HEADER, ""),
                error_header=response.headers.get(ERROR_HEADER),
            )

    def _get_session(self, path: str | None) -> aiohttp.ClientSession:
        if path not in self._sessions:
            # No limit: each pending allocation holds a connection.
            connector = (
                aiohttp.TCPConnector(limit=0, keepalive_timeout=_KEEPALIVE_S)
                if path is None
                else aiohttp.UnixConnector(path, limit=0, keepalive_timeout=_KEEPALIVE_S)
            )
            self._sessions[path] = aiohttp.ClientSession(connector=connector, loop=asyncio.get_running_loop())
        return self._sessions[path]


async def keep_daemon_registered(http_address: str, daemon: str, facts: Iterable[tuple[str, str]]) -> None:
    """Keep the daemon, `plugin` or `proxy`, listed in the router's report. Runs until cancelled."""
    call = endpoints.register_daemon(daemon, tuple(facts))
    async with AsyncRouterClient(http_address) as router:
        while True:
            delay_s = _REGISTER_RETRY_S
            try:
                await router.send(call)
            except RouterUnreachableError:
                pass
            except RouterError:
                delay_s = _UNSUPPORTED_RETRY_S
            await asyncio.sleep(delay_s)
