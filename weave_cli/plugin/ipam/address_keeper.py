"""Keeps the addresses of stopped containers for them.

Docker releases a container's address when the container stops. When it starts, Docker asks for any address,
or for the one that was set with `--ip`. So the router goes on holding addresses while their containers exist.
Configured ones are held even before the first start. A container that is started with `--ip` gets a kept
address, too, and when addresses run out, those are released that are not configured.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from typing import Final

from weave_cli.base.errors import DockerError, RouterError, StoreError
from weave_cli.daemon.tasks import Tasks
from weave_cli.daemon.timeouts import wait_for_event
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import Event
from weave_cli.engine.lookup import inspect_container
from weave_cli.net.addresses import Cidr, Range, format_address, parse_address, parse_cidr
from weave_cli.plugin.ipam.allocations import ReleaseQueue
from weave_cli.plugin.ipam.assigned_addresses import AssignedAddress, list_assigned
from weave_cli.plugin.journal import ContainerAddress, HeldAddress, Journal
from weave_cli.router_api.sync import RouterUnreachable

log = logging.getLogger(__name__)

#: Of each subnet, at most this part is kept without being configured, and no more than so many addresses.
_KEPT_PART: Final = 16
_MAX_KEPT: Final = 256
_CLAIM_LIMIT_S: Final = 5.0
_SETTLE_LIMIT_S: Final = 1.0
_RETRY_S: Final = 5.0
#: Docker 28 does not tell when a stopped container is disconnected from a network.
_INTERVAL_S: Final = 60.0


class AddressKeeper:
    """Follows Docker's events; `run` works on them."""

    def __init__(
        self,
        docker: AsyncDockerClient,
        journal: Journal,
        releases: ReleaseQueue,
        *,
        drivers: Collection[str],
        interval_s: float = _INTERVAL_S,
    ) -> None:
        """interval_s: how often all containers are looked at, whatever Docker tells."""
        self._interval_s = interval_s
        self._docker = docker
        self._journal = journal
        self._releases = releases
        self._drivers = frozenset(drivers)
        self._changed: set[str] = set()
        """Containers to look at."""
        self._tasks = Tasks("cannot follow a container's new network")
        self._is_all_changed = False
        self._wake = asyncio.Event()
        self._has_recorded = asyncio.Event()
        self._unclaimed: set[str] = set()
        """Containers that were recorded since the last claims."""
        self._claims_again = False
        self._created = 0
        """Containers that were created, and how many of them were recorded, and claimed for."""
        self._recorded = 0
        self._looked_at = 0
        self._look_ended = asyncio.Event()
        self._refused: set[int] = set()
        """Configured addresses that somebody else has."""

    def on_event(self, event: Event) -> None:
        if event.action != "die" and event.container_id:
            self._changed.add(event.container_id)
            self._created += event.action == "create"
            self._wake.set()
        if event.action == "connect" and event.container_id:
            self._tasks.begin(self._look_when_connected(event.container_id))

    async def _look_when_connected(self, container_id: str) -> None:
        """Docker reports a connection before its list of containers has it. `inspect` waits for that."""
        with suppress(DockerError):
            await self._docker.call(inspect_container, container_id)
        self._changed.add(container_id)
        self._wake.set()

    def resync(self) -> None:
        """Look at all containers: events or the router's data may have been lost."""
        self._is_all_changed = True
        self._wake.set()

    async def wait_for_reservations(self) -> None:
        """Return when the addresses are held that containers have configured so far, or soon anyway."""
        created = self._created
        try:
            async with asyncio.timeout(_SETTLE_LIMIT_S):
                while self._looked_at < created:
                    await self._look_ended.wait()
        except TimeoutError:
            log.info("addresses of new containers may not be reserved yet")

    def keep(self, address: int) -> bool:
        """Docker has released the address: keep it for its container, or answer False if that is gone."""
        owners = [one for one in self._journal.list_container_addresses() if one.address == address]
        if not owners:
            return False
        self._journal.keep_address(address, owners[0].prefix_len)
        is_configured = any(one.is_configured for one in owners)
        self._releases.hold_in_background(Cidr(address, owners[0].prefix_len), is_configured=is_configured)
        if is_configured:
            return True
        most = min(_MAX_KEPT, (1 << (32 - owners[0].prefix_len)) // _KEPT_PART)
        spare = [one for one in self._list_spare() if one.prefix_len == owners[0].prefix_len]
        for one in spare[: max(0, len(spare) - most)]:
            self._releases.release_in_background(one.address)
        return True

    def release_spare(self, part: Range) -> bool:
        """Release kept addresses that are not configured: others need them now. False if there are none."""
        spare = [one.address for one in self._list_spare() if one.address in part]
        for address in spare:
            self._releases.release_in_background(address)
        if spare:
            log.warning("released %d addresses of stopped containers, because no others are free", len(spare))
        return bool(spare)

    async def run(self) -> None:
        """A claim may wait for another host for seconds. Containers come and stop meanwhile, and Docker
        forgets their addresses: so these are recorded apart from the claims.
        """
        claiming = asyncio.create_task(self._claim_for_ever())
        claiming.add_done_callback(lambda _: self._wake.set())
        try:
            while not claiming.done():
                await wait_for_event(self._wake, self._interval_s)
                self._wake.clear()
                changed, is_all, created = self._changed, self._is_all_changed, self._created
                self._changed, self._is_all_changed = set(), False
                with self._trying_again():
                    await self._record(() if is_all else changed)
                    self._unclaimed |= changed
                    self._claims_again |= is_all
                self._recorded = created
                self._has_recorded.set()
            claiming.result()
        finally:
            claiming.cancel()

    async def _claim_for_ever(self) -> None:
        while True:
            await self._has_recorded.wait()
            self._has_recorded.clear()
            containers, claims_again, created = self._unclaimed, self._claims_again, self._recorded
            self._unclaimed, self._claims_again = set(), False
            with self._trying_again():
                await self._claim(containers, claims_again=claims_again)
            self._looked_at = created
            self._look_ended.set()
            self._look_ended = asyncio.Event()

    @contextmanager
    def _trying_again(self) -> Iterator[None]:
        try:
            yield
        except (DockerError, RouterError, StoreError) as error:
            log.info("cannot compare the addresses of containers yet: %s", error)
            asyncio.get_running_loop().call_later(_RETRY_S, self.resync)

    async def _record(self, containers: Collection[str]) -> None:
        """Save the addresses and names of these containers; without any, of all."""
        before = self._journal.list_container_addresses()
        found = await self._docker.call(list_assigned, self._drivers, containers)
        ids = self._journal.read_container_ids()
        former = {(one.container, one.network): one for one in before}
        recorded: dict[str, set[ContainerAddress]] = {}
        for one in before:
            recorded.setdefault(one.container, set()).add(one)
        for container in {*found, *(containers or recorded)}:
            entries = [
                entry
                for assigned in found.get(container, ())
                if (entry := _merge(assigned, former.get((container, assigned.network)))) is not None
            ]
            name = found[container][0].container_name if entries else ""
            if set(entries) != recorded.get(container, set()) or (name and ids.get(name) != container):
                self._journal.save_container(container, entries, name)
        if not containers:
            for assigned in chain.from_iterable(found.values()):
                self._record_used(assigned)

    async def _claim(self, containers: Collection[str], *, claims_again: bool) -> None:
        """Let the router hold what is recorded, and nothing else. containers: the changed ones.

        claims_again: also what the router had or refused before. Only when something may be lost: if
        two hosts have stopped containers with one address, each claim takes it from the other.
        """
        known = self._journal.list_container_addresses()
        addresses = {one.address for one in known}
        self._release_forgotten(addresses)
        if claims_again:
            await self._hold_again(addresses)
        self._refused &= addresses
        missing = [
            entry
            for entry in known
            if entry.is_configured
            and self._journal.find_serial(entry.address) is None
            # Other hosts may be slow to answer, and new containers wait for us.
            and (entry.address not in self._refused or claims_again or entry.container in containers)
        ]
        await asyncio.gather(*map(self._reserve, missing))

    def _record_used(self, assigned: AssignedAddress) -> None:
        """If the journal was lost, it has no record of what running containers have."""
        if not (assigned.endpoint and assigned.subnet):
            return
        address, prefix_len = parse_address(assigned.address), parse_cidr(assigned.subnet).prefix_len
        if self._journal.find_serial(address) is not None:
            return
        if not self._journal.read_endpoint(assigned.endpoint).network:
            cidr = f"{assigned.address}/{prefix_len}"
            self._journal.save_endpoint(assigned.endpoint, assigned.network, cidr)
        self._journal.save_address(address, prefix_len)

    def _release_forgotten(self, known: Collection[int]) -> None:
        for kept in self._journal.list_kept():
            if kept.address not in known:
                self._releases.release_in_background(kept.address)

    async def _hold_again(self, known: Collection[int]) -> None:
        """Tell a router that may have lost its data, or not know yet that these containers have stopped."""
        configured = self._list_configured()
        for kept in self._journal.list_kept():
            if kept.address not in known:
                continue  # it is being released
            if self._journal.find_serial(kept.address) != kept.serial:
                continue  # its container has started meanwhile
            is_held = await self._hold(
                Cidr(kept.address, kept.prefix_len), is_configured=kept.address in configured
            )
            if not is_held and self._journal.find_serial(kept.address) == kept.serial:
                self._journal.remove_address(kept.address)

    async def _reserve(self, entry: ContainerAddress) -> None:
        if await self._hold(Cidr(entry.address, entry.prefix_len), is_configured=True):
            self._refused.discard(entry.address)
            if self._journal.find_serial(entry.address) is None:  # else Docker was faster
                self._journal.keep_address(entry.address, entry.prefix_len)
        elif entry.address not in self._refused:
            self._refused.add(entry.address)
            log.warning(
                "container %s will not start: somebody else has its address %s",
                entry.container[:12],
                format_address(entry.address),
            )

    async def _hold(self, cidr: Cidr, *, is_configured: bool) -> bool:
        """False if somebody else has the address. Raises RouterUnreachable without an answer soon."""
        is_held = None
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLAIM_LIMIT_S):
                is_held = await asyncio.shield(
                    self._releases.hold_in_background(cidr, is_configured=is_configured)
                )
        if is_held is None:
            raise RouterUnreachable(f"the router does not answer about {cidr}")
        return is_held

    def _list_configured(self) -> set[int]:
        return {one.address for one in self._journal.list_container_addresses() if one.is_configured}

    def _list_spare(self) -> list[HeldAddress]:
        """Kept addresses that nobody has configured, the longest kept first."""
        configured = self._list_configured()
        return [one for one in self._journal.list_kept() if one.address not in configured]


def _merge(assigned: AssignedAddress, former: ContainerAddress | None) -> ContainerAddress | None:
    """What to remember of a container; a stopped one had its former address last."""
    if not assigned.address:
        return None if former is None else former._replace(is_configured=False)
    if not assigned.subnet:
        return None
    return ContainerAddress(
        container=assigned.container,
        network=assigned.network,
        address=parse_address(assigned.address),
        prefix_len=parse_cidr(assigned.subnet).prefix_len,
        is_configured=assigned.is_configured,
    )
