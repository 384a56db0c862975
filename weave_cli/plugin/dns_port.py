"""Reports to the router whether a container publishes port 53, so that weaveDNS frees that port in time.

`docker run` binds the port moments after the `create` event, and locks the container meanwhile. So the ports
are read from Docker's files, because an inspection would only return after the failed start.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from weave_cli.base.constants import DNS_PORT
from weave_cli.base.errors import DockerError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import ContainerEvent, Event
from weave_cli.engine.restarts.saved_state import find_containers_directory, read_port_bindings
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.endpoints import put_dns_port

log = logging.getLogger(__name__)

_ALL_ADDRESSES: Final = ("", "0.0.0.0")


class DnsPortReporter:
    def __init__(self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor) -> None:
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._directory: Path | None = None
        self._publishers: set[str] = set()
        self._needs_scan = False
        self._wake = asyncio.Event()

    def check_again(self) -> None:
        """Call this when Docker or the router has returned."""
        self._needs_scan = True
        self._wake.set()

    def on_event(self, event: Event) -> None:
        if not isinstance(event, ContainerEvent) or self._directory is None:
            return
        if event.action == "create" and _publishes_port(self._directory / event.container_id):
            self._publishers.add(event.container_id)
            self._wake.set()
        elif event.action == "destroy" and event.container_id in self._publishers:
            self._publishers.remove(event.container_id)
            self._wake.set()

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            try:
                if self._needs_scan:
                    await self._scan()
            except DockerError as error:  # its return causes another attempt
                log.debug("cannot look for containers that publish port %d: %s", DNS_PORT, error)
                continue
            if self._monitor.domain is not None:
                with self._monitor.logging_failure(f"report whether port {DNS_PORT} is published"):
                    await self._router.send(put_dns_port(is_published=bool(self._publishers)))

    async def _scan(self) -> None:
        self._directory = directory = await self._docker.call(find_containers_directory)
        self._needs_scan = False
        before = set(self._publishers)
        found = await asyncio.to_thread(_select_publishers, directory.glob("*"))
        self._publishers = found | (self._publishers - before)  # events may have added some meanwhile


def _select_publishers(directories: Iterable[Path]) -> set[str]:
    return {directory.name for directory in directories if _publishes_port(directory)}


def _publishes_port(directory: Path) -> bool:
    return any(
        address in _ALL_ADDRESSES and port == str(DNS_PORT) for address, port in read_port_bindings(directory)
    )
