"""The aiohttp application and its listener.

The API listens on a TCP port for all local users, or on a Unix socket for root. The firewall drops packets
with spoofed source addresses.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Middleware

from weave_cli.base.clock import read_steady
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.host_port import parse_host_port
from weave_cli.daemon.descriptors import ACCEPT_BATCH, restore_backlog
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.host.netlink.ip_sockets import bind_missing_address
from weave_cli.host.system.listeners import describe_bind_error
from weave_cli.host.system.own_addresses import is_missing_address
from weave_cli.net.addresses import is_loopback
from weave_cli.router.http.access import (
    AccessPolicy,
    detect_browser_request,
    explain_refusal,
    is_change,
    is_unprivileged_command,
    open_root_socket,
)
from weave_cli.router.http.address_routes import AddressRoutes
from weave_cli.router.http.clients import ApiClients, RefusalLog
from weave_cli.router.http.connections import ConnectionLimit, PendingConnection
from weave_cli.router.http.discovery_routes import DiscoveryRoutes
from weave_cli.router.http.exposure_routes import ExposureRoutes
from weave_cli.router.http.member_routes import make_member_routes
from weave_cli.router.http.name_routes import NameRoutes
from weave_cli.router.http.network_routes import NetworkRoutes
from weave_cli.router.http.pacing import ReaderPace
from weave_cli.router.http.parameters import error_response, text_response
from weave_cli.router.http.placement_routes import PlacementRoutes
from weave_cli.router.http.router_interface import RouterService
from weave_cli.router.http.router_routes import RouterRoutes
from weave_cli.router_api.endpoints import IF_READY_HEADER, INSTANCE_HEADER
from weave_cli.router_api.error_reasons import ERROR_HEADER, Reason, RequestRefusedError, format_error_header

log = logging.getLogger(__name__)

_BACKLOG: Final = 128
_SHUTDOWN_TIMEOUT_S: Final = 0.5
_KEEPALIVE_S: Final = 75.0
_ROOT_KEEPALIVE_S: Final = 3600.0
#: A start that takes longer waits for something else, such as an address, and commands must show that.
_START_S: Final = 15.0

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def make_application(
    router: RouterService,
    policy: AccessPolicy,
    clients: ApiClients,
    *,
    is_read_only: bool = False,
    has_only_metrics: bool = False,
) -> web.Application:
    """Build the API of a router; disabled components have no routes."""
    application = web.Application(middlewares=[_map_errors, _guard(policy, clients.refusals)])
    if has_only_metrics:
        application.add_routes([web.get("/metrics", RouterRoutes(router, clients).metrics, allow_head=False)])
        return application
    if is_read_only:
        application.add_routes(RouterRoutes(router, clients).read_only_routes())
        return application
    application.middlewares.append(_defer_while_starting(router))
    application.add_routes(RouterRoutes(router, clients).routes())
    application.add_routes(clients.routes())
    application.on_shutdown.append(clients.on_shutdown)
    application.add_routes(NetworkRoutes(router).routes())
    application.add_routes(ExposureRoutes(router).routes())
    application.add_routes(PlacementRoutes(router.placements).routes())
    application.add_routes(make_member_routes(router.members, policy))
    if router.addresses is not None:
        application.add_routes(AddressRoutes(router.addresses).routes())
    if router.names is not None:
        application.add_routes(
            NameRoutes(router.names, router.discovery, router.isolated_networks.limit).routes()
        )
        application.add_routes(DiscoveryRoutes(router.discovery, policy).routes())

    async def add_instance_header(_request: web.Request, response: web.StreamResponse) -> None:
        response.headers[INSTANCE_HEADER] = router.instance

    application.on_response_prepare.append(add_instance_header)
    return application


@web.middleware
async def _map_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Convert exceptions to the status and the one-line text that Go routers respond with.

    Every error gets a reason, because our clients do not interpret the text.
    """
    try:
        response = await handler(request)
    except web.HTTPNotFound:
        response = text_response("404 page not found\n", status=404)
    except web.HTTPMethodNotAllowed:
        response = web.Response(status=405)
    except RequestRefusedError as error:
        response = error_response(f"{error.message}\n", 400, error.reason, error.owner, error.hint)
    except WeaveError as error:
        response = error_response(f"{error.message}\n", 400, Reason.OTHER, hint=error.hint)
    if response.status >= 400:
        response.headers.setdefault(ERROR_HEADER, format_error_header(Reason.OTHER))
    return response


def _defer_while_starting(router: RouterService) -> Middleware:
    """Make commands repeat their requests until the router is ready. The daemons are served at once."""
    deadline = read_steady() + _START_S

    @web.middleware
    async def defer(request: web.Request, handler: Handler) -> web.StreamResponse:
        if IF_READY_HEADER in request.headers and not router.is_ready and read_steady() < deadline:
            return web.Response(status=503, headers={IF_READY_HEADER: "false"})
        return await handler(request)

    return defer


def _guard(policy: AccessPolicy, refusals: RefusalLog) -> Middleware:
    """Refuse requests from web pages, and changes by clients that may only read. Pace readers over TCP."""
    pace = ReaderPace() if policy.is_tcp else None

    @web.middleware
    async def refuse(request: web.Request, handler: Handler) -> web.StreamResponse:
        reason = detect_browser_request(request.headers, is_local=policy.is_loopback)
        if reason is not None:
            return text_response(f"the router refuses this request: {reason}\n", status=403)
        if not is_change(request.method, request.path):
            if pace:
                await pace.wait_for_turn(request.transport)
        elif not policy.may_change(request.transport):
            if is_unprivileged_command(request.headers, request.transport):
                # The command shows the error, so doctor has no lost change to report.
                text = "only root and users with access to Docker may run this command\n"
                return error_response(text, 403, Reason.OTHER, hint="Try again with sudo.")
            refusals.add(request, root_socket=policy.root_socket)
            return text_response(f"{explain_refusal(policy.root_socket)}\n", status=403)
        return await handler(request)

    return refuse


class ApiServer:
    """One listener of the API."""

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
        may_wait_for: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """Build the application and the access policy for one address.

        address: `ip:port`, or the path of a Unix socket for root.

        changes: who may make changes over TCP. root_socket: the path to suggest to other clients.
        clients: shared by all listeners whose clients appear in the report.
        may_wait_for: whether to listen on an IP address that this host does not have yet.
        """
        self._may_wait_for = may_wait_for
        self._is_read_only = is_read_only
        self._address = address
        read_only_setting = "--metrics-addr" if has_only_metrics else "WEAVE_STATUS_ADDR"
        self._setting = read_only_setting if is_read_only else "WEAVE_HTTP_ADDR"
        self._path = address if address.startswith("/") else None
        policy = AccessPolicy(
            None if self._path else changes,
            is_loopback=self._path is None and is_loopback(parse_host_port(address)[0]),
            root_socket=root_socket,
        )
        self._application = make_application(
            router,
            policy,
            clients or ApiClients(router),
            is_read_only=is_read_only,
            has_only_metrics=has_only_metrics,
        )
        self._runner: web.AppRunner | None = None
        self._listener: asyncio.Server | None = None
        #: Recreates the socket file if it is deleted.
        self._keeper: asyncio.Task[None] | None = None
        self._connections = ConnectionLimit()

    @property
    def port(self) -> int:
        """The actual port, also if port 0 was requested."""
        assert self._listener is not None
        return int(self._listener.sockets[0].getsockname()[1])

    async def start(self) -> None:
        """Start listening. Raises HostError, which names the process that uses the port."""
        # A client that disconnects cancels its handler, and thereby its pending allocation.
        self._runner = web.AppRunner(
            self._application,
            access_log=None,
            handler_cancellation=True,
            keepalive_timeout=_KEEPALIVE_S if self._path is None else _ROOT_KEEPALIVE_S,
            shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
        )
        await self._runner.setup()
        if self._path is None:
            await self._listen_on_port()
        else:
            await self._listen_on_path()
            self._keeper = supervise("control socket", partial(keep_socket, self._path, self._listen_on_path))
        purpose = "status requests" if self._is_read_only else "control messages"
        log.info("Listening for HTTP %s on %s", purpose, self._address)

    async def _listen_on_port(self) -> None:
        host, port = parse_host_port(self._address)
        loop = asyncio.get_running_loop()
        create_server = partial(loop.create_server, self._make_protocol, backlog=ACCEPT_BATCH)
        try:
            if self._may_wait_for(host) and is_missing_address(host):
                log.warning("listening on %s, which this host does not have yet", host)
                self._listener = await create_server(sock=bind_missing_address(host, port))
            else:
                self._listener = await create_server(host, port, reuse_address=True)
            restore_backlog(self._listener)
        except OSError as error:
            reason = describe_bind_error("tcp", port, error)
            is_in_use = error.errno == errno.EADDRINUSE
            remedy = (
                "Stop that program, or choose another address"
                if is_in_use
                else "Choose an address of this host"
            )
            raise HostError(
                f"cannot listen on {self._address} for the HTTP API: {reason}",
                hint=f"{remedy} with {self._setting}.",
            ) from error

    async def _listen_on_path(self) -> None:
        if self._listener:
            self._listener.close()  # established connections stay open
        self._listener = await asyncio.get_running_loop().create_unix_server(
            self._make_protocol, sock=open_root_socket(self._address), backlog=_BACKLOG
        )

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
