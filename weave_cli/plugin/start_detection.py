"""Finds out which stopped container Docker is starting, so that it gets its last address again.

Docker's request for an address does not name the container. But while Docker connects a container to a
network, it does not answer questions about that one, and about all others at once. If more than one container
may be meant, as when many start together, none is chosen: a container gets a new address rather than that of
another one.

Asking takes a request for each stopped container, too much when we start hundreds one after the other. Then
a request is taken to be for the container that we start, until one of them turns out to have another address.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator, Set
from contextlib import contextmanager
from typing import Final

from weave_cli.addresses import Cidr, format_address
from weave_cli.containers.assigned_addresses import list_assigned, list_unconnected
from weave_cli.containers.async_client import AsyncDockerClient
from weave_cli.containers.locked import find_locked
from weave_cli.containers.recovery import STARTS_LATER
from weave_cli.daemons.tasks import in_thread
from weave_cli.errors import DockerProblem, UsageProblem, describe_error
from weave_cli.plugin.conflicts import ConflictDetector
from weave_cli.plugin.journal import ContainerAddress, Journal
from weave_cli.plugin.protocol import Pool
from weave_cli.plugin.shutdown import is_docker_reachable
from weave_cli.settings import Settings

log = logging.getLogger(__name__)

#: Docker answers within this time, unless it is working on the container. A slow answer only costs the
#: container its last address.
_ANSWER_S: Final = 0.25
#: At boot, when we start the containers, Docker has much to do.
_ANSWER_AT_BOOT_S: Final = 2.0
_DOCKER_START_S: Final = 600.0
_LIMIT_S: Final = 3.0
_TRIES: Final = 8
_PAUSE_S: Final = 0.15
#: More are not asked about: each question costs Docker a little.
_MOST_CANDIDATES: Final = 64
#: While more containers wait for us to start them, Docker is not asked.
_BULK_START_THRESHOLD: Final = 32


class StartDetector:
    def __init__(
        self,
        settings: Settings,
        docker: AsyncDockerClient,
        journal: Journal,
        conflicts: ConflictDetector,
        *,
        drivers: Collection[str],
        defers: bool = False,
    ) -> None:
        """defers: containers may fail while Docker starts, as they do when the plugin is one of them."""
        self._defers = defers
        self._api_probe: asyncio.Task[bool] | None = None
        self._settings = settings
        self._docker = docker
        self._journal = journal
        self._conflicts = conflicts
        self._drivers = frozenset(drivers)
        self._expected = ""
        self._waiting = 0
        #: The addresses that were chosen without asking, by the container that they were meant for.
        self._assumed: dict[str, set[str]] = {}
        self._may_assume = True

    @contextmanager
    def expect(self, container_id: str, waiting: int = 0) -> Iterator[None]:
        """We start this container ourselves, and then so many others."""
        self._expected, self._waiting = container_id, waiting
        try:
            yield
        finally:
            self._expected = ""

    async def verify(self, container_id: str) -> None:
        """Call this when a container that we started runs. Raises DockerProblem."""
        if assumed := self._assumed.pop(container_id, None):
            found = await self._docker.call(list_assigned, self._drivers, [container_id])
            actual = {one.address for one in found.get(container_id, ()) if one.address}
            if actual and not assumed <= actual:  # without any, it has ended already
                log.info("others start containers, too: asking Docker which one wants an address")
                self._may_assume = False

    async def find_last_address(self, pool: Pool) -> Cidr | None:
        """The last address in the pool of the container that is being started; None if that is uncertain.

        Raises UsageProblem for a container that we had better start ourselves.
        """
        candidates = self._list_candidates(pool)
        if self._docker.away_s() > 0:  # Docker starts all its containers before it answers anybody
            # With few, all have failed before we are up. Of hundreds, most would lose their addresses now.
            if self._defers and len(candidates) >= _MOST_CANDIDATES and await self._is_docker_starting():
                raise UsageProblem(STARTS_LATER)
            return None
        if not candidates:
            return None
        expected = [one for one in candidates if one.container == self._expected]
        if len(expected) == 1 and self._may_assume and self._waiting > _BULK_START_THRESHOLD:
            self._assumed.setdefault(self._expected, set()).add(format_address(expected[0].address))
            return Cidr(expected[0].address, expected[0].prefix_len)
        try:
            async with asyncio.timeout(_LIMIT_S):
                container = await self._find_starting(pool, {one.container for one in candidates})
        except (DockerProblem, TimeoutError) as problem:
            log.info("cannot find out which container starts: %s", describe_error(problem))
            return None
        entries = [one for one in candidates if one.container == container]
        return Cidr(entries[0].address, entries[0].prefix_len) if len(entries) == 1 else None

    async def _is_docker_starting(self) -> bool:
        """One request stays open for all containers: Docker answers it before it serves anybody else."""
        if self._api_probe is None or self._api_probe.done():
            self._api_probe = asyncio.create_task(is_docker_reachable(self._settings, _DOCKER_START_S))
            await asyncio.wait((self._api_probe,), timeout=_ANSWER_AT_BOOT_S)
        return not (self._api_probe.done() and self._api_probe.result())

    def _list_candidates(self, pool: Pool) -> list[ContainerAddress]:
        """Those of stopped containers for which Docker asks for any address: the one that we start, and
        those that stopped last.
        """
        used = self._conflicts.list_connected()
        kept = {one.address: one.serial for one in self._journal.list_kept()}
        known = self._journal.list_container_addresses()
        configured = {one.address for one in known if one.is_configured}  # by this or another container
        found = [
            one
            for one in known
            if one.address not in configured
            and one.address in pool.part.network
            and one.prefix_len == pool.subnet.prefix_len
            and format_address(one.address) not in used
        ]
        found.sort(key=lambda one: (one.container == self._expected, kept.get(one.address, 0)))
        return found[-_MOST_CANDIDATES:]

    async def _find_starting(self, pool: Pool, stopped: Set[str], tries: int = _TRIES) -> str | None:
        unconnected = await self._docker.call(list_unconnected, str(pool.subnet), self._drivers)
        found: Set[str] = unconnected.keys() & {self._expected} & stopped
        limit_s = _ANSWER_AT_BOOT_S if found else _ANSWER_S
        if not found:
            # First the new ones: `docker run` must not wait until all stopped ones were asked about.
            new = {container for container, state in unconnected.items() if state == "created"}
            if await self._find_locked(new, limit_s):
                return None
            found = await self._find_locked(unconnected.keys() & stopped, limit_s)
        if not found:
            return None
        if len(found) == 1:
            others = await self._find_locked(unconnected.keys() - found, limit_s)
            if not others:
                return next(iter(found))
            if tries > 1 and all(unconnected[one] == "running" for one in others):
                # They may be joining the network. More often they are stopping, which the list soon shows.
                await asyncio.sleep(_PAUSE_S)
                return await self._find_starting(pool, stopped, tries - 1)
        log.info("containers start together, and Docker does not say which one asks: it gets a new address")
        return None

    async def _find_locked(self, containers: Collection[str], limit_s: float) -> frozenset[str]:
        return await in_thread(lambda: find_locked(self._settings, containers, limit_s), "docker")
