"""The Unix socket on which discovery serves one network.

Containers mount the socket's directory, so it is never removed or replaced. The socket is open to all users,
because Prometheus and others do not run as root; on the host, the parent directory admits only root.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from aiohttp import web

from weave_cli.base.constants import DISCOVERY_DIRECTORY, DISCOVERY_MOUNT, DISCOVERY_SOCKET
from weave_cli.base.errors import HostError
from weave_cli.daemon.descriptors import ACCEPT_BATCH, restore_backlog
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.host.system.discovery_directory import ensure_directory
from weave_cli.host.system.socket_handover import collect_socket, is_handover_served, leave_socket
from weave_cli.host.system.unix_sockets import bind_unix_socket
from weave_cli.router.discovery.catalog import Container
from weave_cli.router.http.connections import ConnectionLimit, PendingConnection
from weave_cli.router.http.discovery_api import DiscoveryApi

_SHUTDOWN_TIMEOUT_S: Final = 0.5


def _find_root() -> Path:
    """Return the directory's mount point in the router's container, or its path on the host for a service."""
    mounted = Path(DISCOVERY_MOUNT)
    return mounted if mounted.is_dir() else Path(DISCOVERY_DIRECTORY)


class DiscoveryServer:
    """Serves a DiscoveryApi, and recreates its socket if the file is removed."""

    def __init__(
        self, network: str, before_traefik: Callable[[int], Awaitable[None]], root: Path | None = None
    ) -> None:
        self._path = (root or _find_root()) / network / DISCOVERY_SOCKET
        self._handover_key = f"discovery/{network}"
        self._api = DiscoveryApi(network, before_traefik)
        self._runner = web.AppRunner(
            self._api.make_application(),
            access_log=None,
            handler_cancellation=True,
            shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
        )
        self._connections = ConnectionLimit()
        self._listener: asyncio.Server | None = None
        self._keeper: asyncio.Task[None] | None = None

    @property
    def is_listening(self) -> bool:
        return self._listener is not None and self._path.is_socket()

    def update(self, containers: Mapping[str, Container]) -> None:
        self._api.update(containers)

    async def start(self) -> None:
        """Start listening. Raises HostError, and then keeps trying until `stop` is called."""
        await self._runner.setup()
        self._keeper = supervise("discovery socket", lambda: keep_socket(str(self._path), self._listen))
        await self._listen()

    async def _listen(self) -> None:
        try:
            ensure_directory(self._path.parent.parent, 0o700)
            ensure_directory(self._path.parent, 0o755)
            sock = self._inherit_socket() or bind_unix_socket(self._path, mode=0o666)
        except OSError as error:
            path = str(self._path).replace(DISCOVERY_MOUNT, DISCOVERY_DIRECTORY)
            raise HostError(f"cannot listen on {path} for discovery: {error.strerror or error}") from error
        if self._listener:
            self._listener.close()
        # Not create_unix_server, which removes the file on closing from Python 3.13 on.
        self._listener = await asyncio.get_running_loop().create_server(
            self._make_protocol, sock=sock, backlog=ACCEPT_BATCH
        )
        restore_backlog(self._listener)

    def _inherit_socket(self) -> socket.socket | None:
        sock = collect_socket(self._handover_key)
        if sock and not (sock.family == socket.AF_UNIX and self._path.is_socket()):
            sock.close()
            return None
        return sock

    def _make_protocol(self) -> asyncio.Protocol:
        assert self._runner.server is not None
        return PendingConnection(self._runner.server, self._connections)

    async def stop(self) -> None:
        if self._keeper:
            await cancel(self._keeper)
        has_successor = is_handover_served()
        if self._listener and has_successor:
            with self._listener.sockets[0].dup() as sock:
                leave_socket(sock, self._handover_key)
            self._listener.close()
            self._listener = None
        await self._api.drain(has_successor=has_successor)
        if self._listener:
            self._listener.close()
            with suppress(OSError):
                self._path.unlink()
        await self._runner.cleanup()
        self._connections.close_all()
