"""Asynchronous client of the router's HTTP API, for daemons.

Each call has its own connection. Cancelling a call closes its connection, which cancels the request in the
router. No request is sent twice: the router may have allocated or released an address without responding.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Concatenate, Final, ParamSpec, Self, TypeVar

import aiohttp
from aiohttp.connector import Connection
from yarl import URL

from weave_cli.base.errors import describe_error
from weave_cli.base.host_port import join_host_port, parse_host_port
from weave_cli.base.unix_connection import has_listener
from weave_cli.net.addresses import Cidr
from weave_cli.router_api import container_calls, endpoints
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.exhaustion import list_unreachable_owners
from weave_cli.router_api.responses import AllocatorStatus, Response
from weave_cli.router_api.sync import RouterUnreachableError, read_response
from weave_cli.router_api.transport import CONNECT_TIMEOUT_S, find_control_sockets

P = ParamSpec("P")
T = TypeVar("T")

#: Appears in the error of `docker run`. Docker stores only the text, so engine/restarts/failed_starts.py
#: matches its start. It names no launch, because the right one depends on what is stored.
ROUTER_NOT_RUNNING: Final = "the weave router is not running; see 'weave status'"

#: Limits only the time to connect: `send` limits the whole call.
_TIMEOUT: Final = aiohttp.ClientTimeout(sock_connect=CONNECT_TIMEOUT_S)
_RESPONSE_TIMEOUT_S: Final = 5.0
_BACKLOG_RETRY_S: Final = 0.01
_STATUS_TIMEOUT_S: Final = 1.0


def _method(
    endpoint: Callable[P, Call[T]],
) -> Callable[Concatenate[AsyncRouterClient, P], Coroutine[Any, Any, T]]:
    """Turn an endpoint into a method that takes the same arguments and sends the call."""

    async def send(client: AsyncRouterClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return await client.send(endpoint(*arguments, **options))

    return send


class AsyncRouterClient:
    """Calls the router for a whole daemon. Use it as an async context manager, or call `close`.

    Most methods are described in `endpoints`.
    """

    def __init__(self, address: str) -> None:
        """Create a client for the API at `ip:port`."""
        self._address = address
        host, port = parse_host_port(address)
        self._base_url = f"http://{join_host_port(host, str(port))}"
        self._sessions: set[aiohttp.ClientSession] = set()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Abort the calls in progress."""
        for session in list(self._sessions):
            await session.close()

    contact = _method(endpoints.get_contact)
    own_name = _method(endpoints.get_own_name)
    default_subnet = _method(endpoints.get_default_subnet)
    find_subnet6 = _method(endpoints.find_subnet6)
    allocate = _method(endpoints.allocate)
    claim = _method(endpoints.claim)
    release = _method(endpoints.release_anonymous)
    list_owned = _method(endpoints.list_owned)
    list_names = _method(endpoints.list_names)
    add_name = _method(endpoints.add_name)
    remove_names = _method(endpoints.remove_names)
    put_container = _method(container_calls.put_container)
    remove_container = _method(container_calls.remove_container)
    list_containers = _method(container_calls.list_containers)
    ensure_isolated_network = _method(endpoints.ensure_isolated_network)
    drop_isolated_network = _method(endpoints.drop_isolated_network)

    async def list_unreachable_owners(self, subnet: Cidr | None) -> list[str]:
        return await self.send(list_unreachable_owners(subnet), timeout_s=_STATUS_TIMEOUT_S)

    async def get_allocator_status(self) -> AllocatorStatus:
        return await self.send(endpoints.get_allocator_status(), timeout_s=_STATUS_TIMEOUT_S)

    async def send(self, call: Call[T], *, timeout_s: float = _RESPONSE_TIMEOUT_S) -> T:
        """Return the result of the call. Raises RouterUnreachableError without a response, else RouterError.

        `timeout_s` does not apply to blocking calls.
        """
        try:
            async with asyncio.timeout(None if call.is_blocking else timeout_s):
                response = await self._request(call)
        except aiohttp.ClientConnectorError as error:
            raise RouterUnreachableError(ROUTER_NOT_RUNNING) from error
        # engine/restarts/failed_starts.py also matches the next two messages in Docker's stored errors.
        except TimeoutError as error:
            raise RouterUnreachableError(
                f"the router did not answer {call.method} {call.path} in time"
            ) from error
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise RouterUnreachableError(
                f"the router did not answer {call.method} {call.path}: {describe_error(error)}"
            ) from error
        return call.read(response)

    async def _request(self, call: Call[T]) -> Response:
        for path in find_control_sockets(self._address):
            with suppress(aiohttp.ClientConnectorError):  # a stale socket, so nothing was sent
                return await self._request_on(_BacklogConnector(path), call)
        try:
            return await self._request_on(_FallbackConnector(self._address), call)
        except _SocketOpenedError as opened:
            return await self._request_on(_BacklogConnector(opened.path), call)

    async def _request_on(self, connector: aiohttp.BaseConnector, call: Call[T]) -> Response:
        async with aiohttp.ClientSession(
            connector=connector, timeout=_TIMEOUT, middlewares=(_send_once,), trust_env=False
        ) as session:
            url = URL(self._base_url + call.target, encoded=True)
            self._sessions.add(session)
            try:
                async with session.request(
                    call.method, url, data=call.body, headers=call.headers, allow_redirects=False
                ) as response:
                    return read_response(response.status, response.headers, await response.read())
            finally:
                self._sessions.remove(session)


class _SocketOpenedError(Exception):
    """The router has just opened its control socket. Nothing was sent."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path


class _FallbackConnector(aiohttp.TCPConnector):
    """Connects over TCP, unless the router has opened its control socket meanwhile (see `transport`)."""

    def __init__(self, address: str) -> None:
        super().__init__()
        self._router_address = address

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        connection = await super().connect(*args, **kwargs)
        for path in find_control_sockets(self._router_address):
            with suppress(OSError):  # the socket is of no use to us
                if has_listener(path):
                    connection.close()
                    raise _SocketOpenedError(path)
        return connection


class _BacklogConnector(aiohttp.UnixConnector):
    """Waits while the listener's backlog is full, which asyncio mistakes for a successful connection."""

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            while True:
                connection = await super().connect(*args, **kwargs)
                if connection.transport and connection.transport.get_extra_info("peername") is not None:
                    return connection
                connection.close()
                await asyncio.sleep(_BACKLOG_RETRY_S)


async def _send_once(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Replace the errors after which aiohttp would repeat a GET, PUT or DELETE."""
    try:
        return await send(request)
    except aiohttp.ClientConnectorError:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(describe_error(error)) from error
