"""Releases the addresses that `weave attach` or the proxy gave, when their containers have stopped.

A container that is started again within the grace period keeps its addresses; one that is removed loses them
at once. A second release changes nothing, so plugin and proxy need not agree on who does it.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from weave_cli.attach.registrar.dns_names import CONTAINER_ID
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_running_networks
from weave_cli.engine.events import ContainerEvent, Event
from weave_cli.engine.lookup import find_running
from weave_cli.router_api.aio import AsyncRouterClient

log = logging.getLogger(__name__)

_GRACE_S: Final = 30.0


class AddressReaper:
    """Part of the Registrar, with a queue of its own: a slow answer about names must not delay a release."""

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, *, grace_s: float = _GRACE_S
    ) -> None:
        self._docker = docker
        self._router = router
        self._grace_s = grace_s
        self._queue: asyncio.Queue[tuple[str, bool] | None] = asyncio.Queue()
        self._again: set[tuple[str, bool] | None] = set()
        self._told = ""

    def on_event(self, event: Event) -> None:
        if isinstance(event, ContainerEvent):
            if event.action == "destroy":
                self._queue.put_nowait((event.container_id, True))
            elif event.action == "die":
                self._look_later(event.container_id)

    def resync(self) -> None:
        """Look at all owners; those that look dead are looked at again when the grace is over."""
        self._queue.put_nowait(None)

    async def run(self) -> None:
        """Work for ever."""
        while True:
            item = await self._queue.get()
            try:
                if item is None:
                    await self._look_at_all()
                else:
                    await self._look(item[0], is_gone=item[1])
                self._told = ""
            except (DockerError, RouterError) as error:
                if str(error) != self._told:
                    log.info("did not look for dead owners of addresses, trying again: %s", error)
                    self._told = str(error)
                self._try_again(item)

    def _look_later(self, container_id: str) -> None:
        loop = asyncio.get_running_loop()
        loop.call_later(self._grace_s, self._queue.put_nowait, (container_id, False))

    def _try_again(self, item: tuple[str, bool] | None) -> None:
        """Once, however often it failed: a router may be away for days."""

        def now() -> None:
            self._again.discard(item)
            self._queue.put_nowait(item)

        if item not in self._again:
            self._again.add(item)
            asyncio.get_running_loop().call_later(self._grace_s, now)

    async def _look_at_all(self) -> None:
        owners = {ident for ident in await self._router.list_owned() if CONTAINER_ID.fullmatch(ident)}
        if owners:
            for container_id in sorted(owners.difference(await self._docker.call(list_running_networks))):
                self._look_later(container_id)

    async def _look(self, container_id: str, *, is_gone: bool) -> None:
        if not is_gone and await self._docker.call(find_running, container_id) is not None:
            return
        if await self._router.release_all(container_id):
            log.info("gave back the addresses of %s", container_id[:12])
            await self._router.remove_names(container_id)  # if nobody did when it died
