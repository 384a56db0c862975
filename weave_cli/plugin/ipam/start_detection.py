"""Finds out which stopped container Docker is starting, so that it gets its last address again.

From version 29 on, Docker's request for an address names the container. Older engines need a heuristic: while
Docker connects a container to a network, it does not answer questions about that one, and about all others at
once. If more than one container may be meant, as when many start together, none is chosen: a container gets a
new address rather than that of another one.

Asking takes a request for each stopped container, too much when we start hundreds one after the other. Then,
and if Docker is too busy to answer, a request is taken to be for the container that we start, until one of
them turns out to have another address.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator, Set
from contextlib import contextmanager
from typing import Final

from weave_cli.base.errors import DockerError, UsageError, describe_error
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.recovery import STARTS_LATER
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.plugin.ipam.assigned_addresses import find_container_id, list_assigned, list_unconnected
from weave_cli.plugin.ipam.conflicts import ConflictDetector
from weave_cli.plugin.ipam.locked import find_locked
from weave_cli.plugin.journal import ContainerAddress, Journal
from weave_cli.plugin.protocol import Pool
from weave_cli.plugin.shutdown import is_docker_reachable

log = logging.getLogger(__name__)

#: Docker answers within this time, unless it is working on the container. A slow answer only costs the
#: container its last address.
_ANSWER_S: Final = 0.25
#: At boot, when we start the containers, Docker has much to do.
_ANSWER_AT_BOOT_S: Final = 2.0
_DOCKER_START_S: Final = 600.0
_LIMIT_S: Final = 3.0
_TRIES: Final = 8
_PROBES: Final = 3
_PAUSE_S: Final = 0.15
#: More are not asked about: each question costs Docker a little.
_MAX_CANDIDATES: Final = 64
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
        """Call this when a container that we started runs. Raises DockerError."""
        if assumed := self._assumed.pop(container_id, None):
            found = await self._docker.call(list_assigned, self._drivers, [container_id])
            actual = {one.address for one in found.get(container_id, ()) if one.address}
            if actual and not assumed <= actual:  # without any, it has ended already
                log.info("others start containers, too: asking Docker which one wants an address")
                self._may_assume = False

    async def find_last_address(self, pool: Pool, name: str = "") -> Cidr | None:
        """The last address in the pool of the container that is being started; None if that is uncertain.

        name: of the container, if Docker has sent it. Raises UsageError for a container that we had better
        start ourselves.
        """
        if name:
            container = await self._find_by_name(name) if self._list_candidates(pool) else None
            candidates = self._list_candidates(pool)
        else:
            candidates = self._list_recent_candidates(pool)
            container = await self._guess(pool, candidates) if candidates else None
        entries = [entry for entry in candidates if entry.container == container]
        return Cidr(entries[0].address, entries[0].prefix_len) if len(entries) == 1 else None

    async def _find_by_name(self, name: str) -> str | None:
        """Prefer Docker's answer: the journal learns of renamed and replaced containers a little later."""
        if not await self._is_docker_starting(_ANSWER_S):
            try:
                async with asyncio.timeout(_LIMIT_S):
                    return await self._docker.call(find_container_id, name)
            except (DockerError, TimeoutError) as error:
                log.info("cannot look up container %s: %s", name, describe_error(error))
        return self._journal.read_container_ids().get(name)

    async def _guess(self, pool: Pool, candidates: Collection[ContainerAddress]) -> str | None:
        """The ID of the starting container, for engines that do not send its name."""
        expected = [entry for entry in candidates if entry.container == self._expected]
        # With few, all have failed before we are up. Of hundreds, most would lose their addresses now.
        defers = self._defers and len(candidates) >= _MAX_CANDIDATES
        if not expected and await self._is_docker_starting(_ANSWER_AT_BOOT_S if defers else _ANSWER_S):
            if defers:
                raise UsageError(STARTS_LATER)
            return None
        may_assume = len(expected) == 1 and self._may_assume
        if not may_assume or self._waiting <= _BULK_START_THRESHOLD:
            try:
                async with asyncio.timeout(_LIMIT_S):
                    return await self._find_starting(pool, {entry.container for entry in candidates})
            except (DockerError, TimeoutError) as error:
                log.info("cannot find out which container starts: %s", describe_error(error))
        if not may_assume:
            return None
        self._assumed.setdefault(expected[0].container, set()).add(format_address(expected[0].address))
        return expected[0].container

    async def _is_docker_starting(self, wait_s: float) -> bool:
        """Docker starts all its containers before it serves its API, so one request stays open for all.

        A closed event stream alone does not tell: we subscribe again up to 20 s after Docker is back.
        """
        if self._docker.away_s() == 0:
            return False
        if self._api_probe is None or self._api_probe.done():
            self._api_probe = asyncio.create_task(is_docker_reachable(self._settings, _DOCKER_START_S))
            await asyncio.wait((self._api_probe,), timeout=wait_s)
        return not (self._api_probe.done() and self._api_probe.result())

    def _list_candidates(self, pool: Pool) -> list[ContainerAddress]:
        """The last addresses of stopped containers for which Docker asks for any address."""
        used = self._conflicts.list_connected()
        known = self._journal.list_container_addresses()
        configured = {one.address for one in known if one.is_configured}  # by this or another container
        return [
            one
            for one in known
            if one.address not in configured
            and one.address in pool.part.network
            and one.prefix_len == pool.subnet.prefix_len
            and format_address(one.address) not in used
        ]

    def _list_recent_candidates(self, pool: Pool) -> list[ContainerAddress]:
        """Those of the container that we start, and of the containers that stopped last."""
        kept = {entry.address: entry.serial for entry in self._journal.list_kept()}
        candidates = self._list_candidates(pool)
        candidates.sort(key=lambda entry: (entry.container == self._expected, kept.get(entry.address, 0)))
        return candidates[-_MAX_CANDIDATES:]

    async def _find_starting(self, pool: Pool, stopped: Set[str], tries: int = _TRIES) -> str | None:
        unconnected = await self._docker.call(list_unconnected, str(pool.subnet), self._drivers)
        found: Set[str] = unconnected.keys() & {self._expected} & stopped
        limit_s = _ANSWER_AT_BOOT_S if found else _ANSWER_S
        if not found:
            # First the new ones: `docker run` must not wait until all stopped ones were asked about.
            new = {container for container, state in unconnected.items() if state == "created"}
            if await self._find_locked(new, limit_s):
                return None
            found = await self._confirm_locked(unconnected.keys() & stopped, limit_s, allowed=1)
        if not found:
            return None
        if len(found) == 1:
            others = await self._confirm_locked(unconnected.keys() - found, limit_s, allowed=0)
            if not others:
                return next(iter(found))
            if tries > 1 and all(unconnected[one] == "running" for one in others):
                # They may be joining the network. More often they are stopping, which the list soon shows.
                await asyncio.sleep(_PAUSE_S)
                return await self._find_starting(pool, stopped, tries - 1)
        log.info("containers start together, and Docker does not say which one asks: it gets a new address")
        return None

    async def _confirm_locked(self, containers: Collection[str], limit_s: float, *, allowed: int) -> Set[str]:
        """Locked containers. If there are too many, ask again: a busy Docker delays some responses."""
        locked = frozenset(containers)
        for _ in range(_PROBES):
            locked = await self._find_locked(locked, limit_s)
            if len(locked) <= allowed:
                break
        return locked

    async def _find_locked(self, containers: Collection[str], limit_s: float) -> frozenset[str]:
        return await in_thread(lambda: find_locked(self._settings, containers, limit_s), "docker")
