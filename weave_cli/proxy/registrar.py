"""Which names the proxy looks after: those of the containers that were created through it."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Set
from typing import Final

from weave_cli.attach.registrar.dns_names import DnsName, make_names
from weave_cli.attach.registrar.registrar import Registrar
from weave_cli.attach.registrar.router_monitor import RouterMonitor
from weave_cli.daemon.tasks import in_thread
from weave_cli.daemon.timeouts import wait_for_event
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import Event
from weave_cli.engine.facts import RunningContainer
from weave_cli.host.devices.guest import read_guest
from weave_cli.router_api.aio import AsyncRouterClient

#: A restarted container waits at most so long for the removal of its former names.
_QUEUE_LIMIT_S: Final = 2.0


class ProxyRegistrar(Registrar):
    """Attaching registers the first names itself, because the container's program must find them."""

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor, *, wants_dns: bool
    ) -> None:
        super().__init__(docker, router, monitor)
        self._wants_dns = wants_dns
        self._tracked: set[str] = set()

    async def track(self, container_id: str, *, is_attached: bool) -> None:
        """Look after a container until it is removed. Await this before attaching it."""
        is_restarted = container_id in self._tracked
        self._tracked.add(container_id)
        if is_attached:  # by a command or an earlier proxy, perhaps with an earlier router
            self._update_later(container_id, 0)
        elif is_restarted:  # the removal of its former names would take the new ones, too
            reached = asyncio.Event()

            async def reach() -> None:
                reached.set()

            self._queue.put_nowait(reach)
            await wait_for_event(reached, _QUEUE_LIMIT_S)

    def on_event(self, event: Event) -> None:
        super().on_event(event)
        if event.action == "destroy":
            self._tracked.discard(event.container_id)

    async def _handle(self, event: Event) -> None:
        if event.action == "start":  # a late removal would take the plugin's new names, too
            self._unreported.discard(event.container_id)
        await super()._handle(event)

    def _is_ours(self, container_id: str) -> bool:
        return container_id in self._tracked

    def _has_names(self, container_id: str) -> bool:
        return True  # from attaching

    async def _select(self, running: Mapping[str, Set[str]]) -> Collection[str]:
        return self._tracked.intersection(running) if self._wants_dns else ()

    async def _find_wanted(self, container: RunningContainer, domain: str) -> Set[DnsName]:
        """The interface knows the addresses even if the router has no allocator."""
        try:
            cidrs = (
                await in_thread(lambda: read_guest(container.pid, with_ipv6=True), "namespace")
                if self._wants_dns
                else ()
            )
        except ProcessLookupError:
            cidrs = ()
        return {name for cidr in cidrs or () for name in make_names(container, cidr.address, domain)}
