"""Guesses which container Docker is starting, so that it gets its last address or that of its predecessor.

The result is only a preference: a wrong guess cannot cause a duplicate address.

From version 29 on, Docker's request for an address names the container. Older engines need a heuristic: while
Docker connects a container to a network, that container is locked and `docker inspect` blocks, whereas it
returns within milliseconds for all others. If several containers are locked, as when many start together,
none is chosen: a container gets a new address rather than another container's.

Probing takes a request per stopped container, which is too slow when the plugin starts hundreds in a row. In
that case, and if Docker is too busy to respond, a request is attributed to the container that the plugin is
starting, until one of them turns out to have a different address.

The heuristic does not work at a boot with systemd services, where Docker starts all containers before it
serves its API.
"""

from __future__ import annotations

import asyncio
import logging
import selectors
from collections.abc import Collection, Iterator, Set
from contextlib import ExitStack, contextmanager
from typing import Final

from weave_cli.addresses.observation import is_connected, read_containers
from weave_cli.addresses.predecessors import Inheritance
from weave_cli.addresses.table import AddressTable, ContainerAddress
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, UsageError, describe_error
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.connection.streams import start_request
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.lookup import list_container_rows, list_newest_rows
from weave_cli.engine.restarts.failed_starts import STARTS_LATER
from weave_cli.net.addresses import format_address
from weave_cli.plugin.ipam.requesters import list_new, list_unconnected
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import Pool
from weave_cli.plugin.shutdown import is_docker_reachable

log = logging.getLogger(__name__)

#: Docker responds within this time unless the container is locked. A slow response only costs the container
#: its last address.
_RESPONSE_S: Final = 0.25
#: At boot, when the plugin starts containers, Docker is busy.
_RESPONSE_AT_BOOT_S: Final = 2.0
#: After a response, other probes get this multiple of its duration, plus this fraction of the time limit.
_DURATION_FACTOR: Final = 3
_SLACK_FRACTION: Final = 1 / 8
_DOCKER_START_S: Final = 600.0
_LIMIT_S: Final = 3.0
_MAX_ATTEMPTS: Final = 8
_MAX_PROBE_ROUNDS: Final = 3
_RETRY_S: Final = 0.15
#: Limits the load on Docker, which gets one request per candidate.
_MAX_CANDIDATES: Final = 64
#: Docker is not probed while more containers than this wait for the plugin to start them.
_BULK_START_THRESHOLD: Final = 32
#: A replacement is looked for among this many of the newest containers.
_MAX_REPLACEMENTS: Final = 32


class StartGuesser:
    def __init__(
        self,
        settings: Settings,
        docker: AsyncDockerClient,
        journal: Journal,
        table: AddressTable,
        *,
        drivers: Collection[str],
        defers_starts: bool,
    ) -> None:
        """Create a guesser that expects no start yet.

        defers_starts: the plugin runs in a container, and may fail starts at boot to repeat them later.
        """
        self._defers_starts = defers_starts
        self._api_probe: asyncio.Task[bool] | None = None
        self._settings = settings
        self._docker = docker
        self._journal = journal
        self._table = table
        self._drivers = frozenset(drivers)
        self._expected = ""
        self._waiting = 0
        self._announced: Collection[str] = ()
        self._awaited: dict[str, asyncio.Event] = {}
        #: Addresses that were chosen without probing, by the container that they were meant for.
        self._assumed: dict[str, set[int]] = {}
        self._may_assume = True

    @contextmanager
    def announce(self, container_ids: Collection[str]) -> Iterator[None]:
        """Declare that the plugin is starting these containers, in any order."""
        self._announced = container_ids
        try:
            yield
        finally:
            self._announced = ()

    @contextmanager
    def expect(self, container_id: str, waiting: int = 0) -> Iterator[None]:
        """Declare which container is starting now, for engines that do not say, and how many follow it."""
        self._expected = container_id
        self._waiting = waiting
        try:
            yield
        finally:
            self._expected = ""

    async def wait_for_request(self, name: str) -> None:
        """Wait until Docker asks to choose an address for the container. It needs Docker 29 and no `--ip`."""
        try:
            await self._awaited.setdefault(name, asyncio.Event()).wait()
        finally:
            self._awaited.pop(name, None)

    async def verify(self, container_id: str) -> None:
        """Check that a container that the plugin started got the assumed address. Raises DockerError."""
        if assumed := self._assumed.pop(container_id, None):
            seen = (await self._docker.call(read_containers, self._drivers, [container_id])).by_id.values()
            actual = {
                entry.cidr.address for container in seen for entry in container.assignments if entry.cidr
            }
            if actual and not assumed <= actual:  # without addresses, it has already exited
                log.info("another client is also starting containers: probing Docker for each request")
                self._may_assume = False

    async def find_last_address(self, pool: Pool, name: str = "") -> ContainerAddress | None:
        """The last address in the pool of the container that is being started; None if that is uncertain.

        A container that was kept as a backup may share its last address with its replacement. While Docker
        itself is starting, it may start both, so only the one that used the address last gets it. With Docker
        29 and systemd services, the other gets a new address even if it starts alone.

        name: of the container, if Docker sent it. Raises UsageError to defer the start: the plugin then
        starts the container itself.
        """
        if request := self._awaited.get(name):
            request.set()
        if name:
            container = await self._find_by_name(name) if self._list_candidates(pool) else None
            candidates = self._list_candidates(pool)
        else:
            candidates = self._list_recent_candidates(pool)
            container = await self._guess(pool, candidates) if candidates else None
        entries = [entry for entry in candidates if entry.container == container]
        if len(entries) != 1 or (entries[0].yielded_to and await self._is_docker_starting(_RESPONSE_S)):
            return None
        return entries[0]

    async def find_inherited_address(self, pool: Pool, name: str = "") -> Inheritance | None:
        """The address in the pool of the container that the starting one replaces; None if that is uncertain.

        name: of the starting container, if Docker sent it.
        """
        if name:
            return self._find_inherited(pool, name)
        if await self._is_docker_starting(_RESPONSE_S):
            return None
        try:
            async with asyncio.timeout(_LIMIT_S):
                return await self._guess_inherited(pool)
        except (DockerError, TimeoutError) as error:
            log.info("cannot determine whether a replacement is starting: %s", describe_error(error))
            return None

    def _find_inherited(self, pool: Pool, name: str) -> Inheritance | None:
        cidr = self._table.find_inherited(name, pool.subnet)
        return Inheritance(name, cidr) if cidr and cidr.address in pool.ip_range.network else None

    async def _guess_inherited(self, pool: Pool) -> Inheritance | None:
        """Identify a replacement by ruling out all other containers, which needs no probe to time out."""
        rows = await self._docker.call(list_newest_rows, _MAX_REPLACEMENTS)
        inherited = {
            row["Id"]: inheritance
            for row in rows
            if not any(last.cidr.subnet == pool.subnet for last in self._table.containers.get(row["Id"], ()))
            if (inheritance := self._find_inherited(pool, read_row_name(row)))
        }
        if not inherited:
            return None
        stopped = {entry.container for entry in self._list_recent_candidates(pool)}
        subnet = str(pool.subnet)
        unconnected, is_complete = await self._docker.call(list_unconnected, subnet, self._drivers, stopped)
        starting: Set[str] = unconnected.keys() & inherited.keys()
        if len(starting) > 1:
            starting = await self._confirm_locked(starting, _RESPONSE_S, allowed=1)
        elif not is_complete:  # the request may be for a container that cannot be ruled out
            starting = await self._confirm_locked(starting, _RESPONSE_S, allowed=0)
        if len(starting) != 1:
            return None
        others = await self._confirm_locked(unconnected.keys() - starting, _RESPONSE_S, allowed=0)
        return None if others else inherited[next(iter(starting))]

    async def _find_by_name(self, name: str) -> str | None:
        """Return the ID of the container with this name, if there is one.

        Docker is asked first, because the journal learns of renamed and replaced containers a little later.
        """
        if not await self._is_docker_starting(_RESPONSE_S):
            try:
                async with asyncio.timeout(_LIMIT_S):
                    return await self._docker.call(_find_container_id, name)
            except (DockerError, TimeoutError) as error:
                log.info("cannot look up container %s: %s", name, describe_error(error))
        return self._journal.read_container_ids().get(name)

    async def _guess(self, pool: Pool, candidates: Collection[ContainerAddress]) -> str | None:
        """The ID of the starting container, for engines that do not send its name."""
        expected = [entry for entry in candidates if entry.container == self._expected]
        # A few containers all fail before the plugin is up. Of hundreds, most would lose their addresses now.
        defers_starts = self._defers_starts and len(candidates) >= _MAX_CANDIDATES
        if not expected and await self._is_docker_starting(
            _RESPONSE_AT_BOOT_S if defers_starts else _RESPONSE_S
        ):
            if defers_starts:
                raise UsageError(STARTS_LATER)
            return None
        may_assume = len(expected) == 1 and self._may_assume
        if not may_assume or self._waiting <= _BULK_START_THRESHOLD:
            try:
                async with asyncio.timeout(_LIMIT_S):
                    return await self._find_starting(pool, {entry.container for entry in candidates})
            except (DockerError, TimeoutError) as error:
                log.info("cannot determine which container is starting: %s", describe_error(error))
        if not may_assume:
            return None
        self._assumed.setdefault(expected[0].container, set()).add(expected[0].address)
        return expected[0].container

    async def _is_docker_starting(self, wait_s: float) -> bool:
        """Whether Docker is still starting, judged by whether its API responds within `wait_s`.

        Docker starts all its containers before it serves its API, so one shared request stays open.

        A closed event stream is not enough evidence: we resubscribe up to 20 s after Docker is back.
        """
        if self._docker.away_s() == 0:
            return False
        if self._api_probe is None or self._api_probe.done():
            self._api_probe = asyncio.create_task(is_docker_reachable(self._settings, _DOCKER_START_S))
            await asyncio.wait((self._api_probe,), timeout=wait_s)
        return not (self._api_probe.done() and self._api_probe.result())

    def _list_candidates(self, pool: Pool) -> list[ContainerAddress]:
        """The last addresses of stopped containers that have no configured address."""
        used = {
            address for endpoint, address in self._journal.list_endpoint_addresses() if is_connected(endpoint)
        }
        configured = self._table.list_configured()  # by this or another container
        return [
            entry
            for entry in self._table.list_container_addresses()
            if entry.address not in configured
            and entry.address in pool.ip_range.network
            and entry.prefix_len == pool.subnet.prefix_len
            and format_address(entry.address) not in used
            and not self._is_left_to_partner(entry)
        ]

    def _is_left_to_partner(self, last: ContainerAddress) -> bool:
        """Whether the plugin is starting this container, and also the one that it has yielded to."""
        if not last.yielded_to or last.container not in self._announced:
            return False
        users = {user.container for user in self._table.list_users(last.address)} - {last.container}
        return not users.isdisjoint(self._announced)

    def _list_recent_candidates(self, pool: Pool) -> list[ContainerAddress]:
        """The candidates of the container that the plugin starts, and of the most recently stopped ones."""
        kept = {entry.cidr.address: position for position, entry in enumerate(self._table.list_spare(), 1)}
        candidates = self._list_candidates(pool)
        candidates.sort(
            key=lambda last: (
                last.container == self._expected,
                kept.get(last.address, 0),
                not last.yielded_to,
            )
        )
        return candidates[-_MAX_CANDIDATES:]

    async def _find_starting(
        self, pool: Pool, stopped: Set[str], attempts: int = _MAX_ATTEMPTS
    ) -> str | None:
        subnet = str(pool.subnet)
        # New containers first: `docker run` must not wait until stopped ones are listed and probed.
        if self._expected not in stopped:
            new = await self._docker.call(list_new, subnet, self._drivers)
            if await self._find_locked(new, _RESPONSE_S):
                return None
        unconnected, _ = await self._docker.call(list_unconnected, subnet, self._drivers, stopped)
        starting: Set[str] = unconnected.keys() & {self._expected} & stopped
        limit_s = _RESPONSE_AT_BOOT_S if starting else _RESPONSE_S
        if not starting:
            starting = await self._confirm_locked(unconnected.keys() & stopped, limit_s, allowed=1)
        if not starting:
            return None
        if len(starting) == 1:
            others = await self._confirm_locked(unconnected.keys() - starting, limit_s, allowed=0)
            if not others:
                return next(iter(starting))
            if attempts > 1 and all(unconnected[other] == "running" for other in others):
                # They may be joining the network. More often they are stopping, which the list soon shows.
                await asyncio.sleep(_RETRY_S)
                return await self._find_starting(pool, stopped, attempts - 1)
        log.info("cannot identify the container because several are starting: it gets a new address")
        return None

    async def _confirm_locked(self, containers: Collection[str], limit_s: float, *, allowed: int) -> Set[str]:
        """Return the containers that Docker has locked.

        If there are more than `allowed`, probe again, because a busy Docker delays some responses.
        """
        locked = frozenset(containers)
        for _ in range(_MAX_PROBE_ROUNDS):
            locked = await self._find_locked(locked, limit_s)
            if len(locked) <= allowed:
                break
        return locked

    async def _find_locked(self, containers: Collection[str], limit_s: float) -> frozenset[str]:
        return await in_thread(lambda: find_locked(self._settings, containers, limit_s), "docker")


def find_locked(settings: Settings, containers: Collection[str], limit_s: float) -> frozenset[str]:
    """Containers whose `inspect` takes longer than `limit_s`, or much longer than that of others.

    Raises DockerError if a request fails, or if Docker responds to none, which says nothing about locks.
    """
    if not containers:
        return frozenset()
    paths = {"": "/_ping"} | {container: f"/containers/{container}/json" for container in containers}
    pending = set(containers)
    has_responded = False
    started = read_steady()
    deadline = started + limit_s
    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for container, path in paths.items():
            sock = stack.enter_context(start_request(settings, "GET", path))
            selector.register(sock, selectors.EVENT_READ, container)
        while pending and (remaining_s := deadline - read_steady()) > 0:
            for key, _ in selector.select(remaining_s):
                selector.unregister(key.fileobj)
                pending.discard(key.data)
                has_responded = True
                elapsed_s = read_steady() - started
                deadline = started + min(limit_s, _DURATION_FACTOR * elapsed_s + _SLACK_FRACTION * limit_s)
    if not has_responded:
        raise DockerError(f"Docker did not respond within {limit_s:g} s")
    return frozenset(pending)


def _find_container_id(client: Docker, name: str) -> str | None:
    """The ID of the container with this name. Unlike `inspect`, this does not block while it starts."""
    rows = list_container_rows(client, all=True, filters={"name": [name]})  # also matches parts of names
    return next((row["Id"] for row in rows if read_row_name(row) == name), None)
