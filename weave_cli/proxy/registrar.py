"""Maintains the DNS names of containers that were created through the proxy."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Set
from contextlib import suppress
from typing import Final

from weave_cli.daemon.tasks import in_thread, wait_for_event
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import Event
from weave_cli.host.devices.guest import read_guest
from weave_cli.registrar.dns_names import DnsName, make_names
from weave_cli.registrar.registrar import Registrar
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.aio import AsyncRouterClient

#: How long a restarted container waits for its old names to be removed.
_FLUSH_TIMEOUT_S: Final = 2.0


class ProxyRegistrar(Registrar):
    """Keeps the DNS names of the proxy's containers up to date.

    The initial names are registered during attach instead, so that they exist when the program starts.
    """

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor, *, wants_dns: bool
    ) -> None:
        super().__init__(docker, router, monitor)
        self._wants_dns = wants_dns
        self._tracked: set[str] = set()

    async def track(self, container_id: str, *, is_attached: bool) -> None:
        """Maintain a container's names until it is removed. Await this before attaching it."""
        is_restarted = container_id in self._tracked
        self._tracked.add(container_id)
        if is_attached:  # by a command or an earlier proxy, perhaps with an earlier router
            self._update_later(container_id, 0)
        elif is_restarted:  # a pending removal of its old names would also remove the new ones
            flushed = asyncio.Event()

            async def mark_flushed() -> None:
                flushed.set()

            self._queue.put_nowait(mark_flushed)
            await wait_for_event(flushed, _FLUSH_TIMEOUT_S)

    def on_event(self, event: Event) -> None:
        super().on_event(event)
        if event.action == "destroy":
            self._tracked.discard(event.container_id)

    async def _handle(self, event: Event) -> None:
        if event.action == "start":  # a late removal would also remove the plugin's new names
            self._unreported.discard(event.container_id)
        await super()._handle(event)

    def _affects_record(self, event: Event) -> bool:
        """Whether an event may change a container's record.

        This includes network changes of our containers and the exit of others, because the plugin may be
        absent.
        """
        is_foreign_exit = event.action == "die" and not self._is_ours(event.container_id)
        if is_foreign_exit or event.action in ("connect", "disconnect"):
            return self._records.is_published(event.container_id)
        return super()._affects_record(event)

    def _is_ours(self, container_id: str) -> bool:
        return container_id in self._tracked

    def _has_names(self, container_id: str) -> bool:
        return True  # registered during attach

    async def _select(self, running: Mapping[str, RunningContainer]) -> Collection[str]:
        return self._tracked.intersection(running) if self._wants_dns else ()

    async def _find_wanted(self, container: RunningContainer, domain: str) -> Set[DnsName]:
        """Return the DNS names that the container should have.

        Reads the addresses from the interface, which works even if the router has no allocator.
        """
        cidrs = None
        if self._wants_dns:
            with suppress(ProcessLookupError):
                cidrs = await in_thread(lambda: read_guest(container.pid, with_ipv6=True), "namespace")
        return {name for cidr in cidrs or () for name in make_names(container, cidr.address, domain)}
