"""Builds, starts and stops the listeners of the HTTP API."""

from __future__ import annotations

from functools import partial

from weave_cli.base.control_socket import RUN_DIRECTORY, TcpChanges, control_socket
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.dns.late_addresses import may_come_later
from weave_cli.router.http.clients import ApiClients
from weave_cli.router.http.router_interface import RouterService
from weave_cli.router.http.server import ApiServer


class ApiSubsystem:
    """The control sockets start first, so a client that finds the TCP port open can use them too."""

    def __init__(self, options: RouterOptions, router: RouterService) -> None:
        changes = options.http_changes or (TcpChanges.NOBODY if options.control_sockets else TcpChanges.ROOT)
        is_on_host = any(path.startswith(RUN_DIRECTORY) for path in options.control_sockets)
        root_socket = control_socket(options.http_address) if is_on_host else None
        self.clients = clients = ApiClients(router, options.http_address)
        tcp_server = partial(ApiServer, router, may_wait_for=partial(may_come_later, options=options))
        self.servers = [ApiServer(router, path, clients=clients) for path in options.control_sockets]
        self.servers.append(
            tcp_server(options.http_address, changes=changes, root_socket=root_socket, clients=clients)
        )
        if options.status_address is not None:
            self.servers.append(tcp_server(options.status_address, is_read_only=True, clients=clients))
        if options.metrics_address is not None:
            self.servers.append(
                tcp_server(options.metrics_address, is_read_only=True, has_only_metrics=True, clients=clients)
            )

    async def start(self) -> None:
        for server in self.servers:
            await server.start()

    async def stop(self) -> None:
        for server in reversed(self.servers):
            await server.stop()
