"""The aiohttp application around the calls: routes, who may use them, the one error mapper, and the listener.

It listens on a TCP port, for everybody on this host, or on a unix socket, for root. The firewall refuses
spoofed sources.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Middleware

from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.daemon.socket_keeper import keep_socket
from weave_cli.daemon.tasks import cancel
from weave_cli.host.system.listeners import find_listener
from weave_cli.net.addresses import is_loopback
from weave_cli.router.http.access import Callers, explain_refusal, find_page, is_change, open_root_socket
from weave_cli.router.http.address_routes import AddressCalls
from weave_cli.router.http.clients import ApiClients
from weave_cli.router.http.connections import ConnectionLimit, PendingConnection
from weave_cli.router.http.name_routes import NameCalls
from weave_cli.router.http.network_routes import ExposureCalls, Ipv6Calls, IsolatedNetworkCalls, NetworkCalls
from weave_cli.router.http.parameters import text_answer
from weave_cli.router.http.refusals import Refusals
from weave_cli.router.http.roles import RouterService
from weave_cli.router.http.router_routes import RouterCalls

log = logging.getLogger(__name__)

#: On every answer: clients that registered names notice a restarted router by it.
INSTANCE_HEADER: Final = "X-Weave-Instance"

_BACKLOG: Final = 128
_LAST_ANSWERS_S: Final = 0.5
_IDLE_S: Final = 75.0
_ROOT_IDLE_S: Final = 3600.0

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def make_application(
    router: RouterService,
    *,
    is_read_only: bool = False,
    has_only_metrics: bool = False,
    callers: Callers | None = None,
    clients: ApiClients | None = None,
) -> web.Application:
    """The API of a router; parts that are switched off have no paths.

    is_read_only: it changes nothing. callers: who may change what; None: everybody. clients: what is known of
    those of all listeners.
    """
    clients = clients or ApiClients()
    application = web.Application(middlewares=[_answer_errors])
    if callers is not None:
        application.middlewares.append(_guard(callers, clients.refusals))
    if has_only_metrics:
        application.add_routes([web.get("/metrics", RouterCalls(router, clients).metrics, allow_head=False)])
        return application
    if is_read_only:
        application.add_routes(RouterCalls(router, clients).telling_routes())
        return application
    application.add_routes(RouterCalls(router, clients).routes())
    application.add_routes(clients.routes())
    application.on_shutdown.append(clients.end_calls)
    application.add_routes(ExposureCalls(router.exposures).routes())
    application.add_routes(IsolatedNetworkCalls(router.isolated_networks).routes())
    application.add_routes(NetworkCalls(router.networks).routes())
    application.add_routes(Ipv6Calls(router.ipv6_subnets).routes())
    if router.addresses is not None:
        application.add_routes(AddressCalls(router.addresses).routes())
    if router.names is not None:
        application.add_routes(NameCalls(router.names).routes())
    instance = router.instance

    async def stamp(_request: web.Request, response: web.StreamResponse) -> None:
        response.headers[INSTANCE_HEADER] = instance

    application.on_response_prepare.append(stamp)
    return application


@web.middleware
async def _answer_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Every error as the status and the one line of text that the Go routers answer with."""
    try:
        return await handler(request)
    except web.HTTPNotFound:
        return text_answer("404 page not found\n", status=404)
    except web.HTTPMethodNotAllowed:
        return web.Response(status=405)
    except WeaveError as error:
        return text_answer(f"{error.message}\n", status=400)


def _guard(callers: Callers, refusals: Refusals) -> Middleware:
    """Refuses web pages, and changes by those who may only read."""

    @web.middleware
    async def refuse(request: web.Request, handler: Handler) -> web.StreamResponse:
        page = find_page(request.headers, is_local=callers.are_local)
        if page is not None:
            return text_answer(f"the router refuses this request: {page}\n", status=403)
        if is_change(request.method, request.path) and not callers.may_change(request.transport):
            refusals.add(request, root_socket=callers.root_socket)
            return text_answer(f"{explain_refusal(callers.root_socket)}\n", status=403)
        return await handler(request)

    return refuse


class ApiServer:
    """Listens for the command line, the plugin and the proxy."""

    def __init__(
        self,
        router: RouterService,
        address: str,
        *,
        is_read_only: bool = False,
        has_only_metrics: bool = False,
        changes: TcpChanges = TcpChanges.ROOT,
        root_socket: str | None = None,
        clients: ApiClients | None = None,
    ) -> None:
        """address: `ip:port`, or the path of a unix socket for root. is_read_only: it changes nothing.

        changes: who may change it over TCP; root_socket: what to name to those who may not. clients: what is
        known of those of all listeners.
        """
        self._router = router
        self._is_read_only = is_read_only
        self._address = address
        self._path = address if address.startswith("/") else None
        self._callers = Callers(
            None if self._path else changes,
            are_local=is_loopback(address.rpartition(":")[0]),
            root_socket=root_socket,
        )
        self._application = make_application(
            router,
            is_read_only=is_read_only,
            has_only_metrics=has_only_metrics,
            callers=self._callers,
            clients=clients,
        )
        self._runner: web.AppRunner | None = None
        self._listener: asyncio.Server | None = None
        self._keeper: asyncio.Task[None] | None = None
        """Makes the socket's file again."""
        self._connections = ConnectionLimit()

    @property
    def _variable(self) -> str:
        return "WEAVE_STATUS_ADDR" if self._is_read_only else "WEAVE_HTTP_ADDR"

    @property
    def port(self) -> int:
        """Where it listens; that which it was told, unless that was 0."""
        assert self._listener is not None
        return int(self._listener.sockets[0].getsockname()[1])

    async def start(self) -> None:
        """Listen; raises HostError naming whoever has the port."""
        # A caller that goes away cancels its handler, and so its place in the allocator's queue.
        self._runner = web.AppRunner(
            self._application,
            access_log=None,
            handler_cancellation=True,
            keepalive_timeout=_IDLE_S if self._path is None else _ROOT_IDLE_S,
            shutdown_timeout=_LAST_ANSWERS_S,
        )
        await self._runner.setup()
        self._listener = await (self._listen_on_port() if self._path is None else self._listen_on_path())
        if self._path is not None:
            self._keeper = asyncio.create_task(keep_socket(self._path, self._listen_again))
        what = "status requests" if self._is_read_only else "control messages"
        log.info("Listening for HTTP %s on %s", what, self._address)

    async def _listen_on_port(self) -> asyncio.Server:
        host, _, port = self._address.rpartition(":")
        try:
            return await asyncio.get_running_loop().create_server(
                self._make_protocol, host, int(port), backlog=_BACKLOG, reuse_address=True
            )
        except OSError as error:
            owner = find_listener("tcp", int(port))
            raise HostError(
                f"cannot listen on {self._address} for the HTTP API: "
                + (f"in use by {owner}" if owner else str(error.strerror or error)),
                hint=f"Stop that program, or choose another address with {self._variable}.",
            ) from error

    async def _listen_on_path(self) -> asyncio.Server:
        assert self._path is not None
        opened = open_root_socket(self._path)
        return await asyncio.get_running_loop().create_unix_server(
            self._make_protocol, sock=opened, backlog=_BACKLOG
        )

    async def _listen_again(self) -> None:
        if self._listener:
            self._listener.close()  # its connections go on
        self._listener = await self._listen_on_path()

    async def stop(self) -> None:
        if self._keeper:
            await cancel(self._keeper)
        if self._listener:
            self._listener.close()
            if self._path is not None:
                with suppress(OSError):
                    os.unlink(self._path)
        if self._runner:
            await self._runner.cleanup()
        self._connections.close_all()

    def _make_protocol(self) -> asyncio.Protocol:
        assert self._runner is not None and self._runner.server is not None
        server = self._runner.server
        return PendingConnection(server, self._connections) if self._path is None else server()
