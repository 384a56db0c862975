"""Keeps the router's DNS names and container records in sync with this host's containers.

The router does not track containers. Plugin and proxy each run a Registrar, because either may run without
the other. They differ in which containers they name and where they read the addresses.

One queue serializes Docker's events and `resync`, which reconciles all names after each subscription and each
time the router returns. Work is delayed briefly so that it does not compete with `docker run` for CPU: a
container is inspected shortly after its start, and skipped if it has exited by then. The queue does not
wait for a busy container, whose work follows when it responds.

A record carries the container's health. It is put before the names and removed after them, so that an
unhealthy container is never briefly in an answer.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping, Set
from dataclasses import replace
from functools import partial
from typing import Final

from weave_cli.attach.records import has_record_without_network
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.engine.async_client import AsyncDockerClient, Inspection
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import HEALTH_ACTIONS, ContainerEvent, Event
from weave_cli.engine.listed import read_listed
from weave_cli.engine.lookup import list_container_rows
from weave_cli.net.addresses import format_address
from weave_cli.registrar.dns_names import DnsName, read_registered
from weave_cli.registrar.last_known import add_names
from weave_cli.registrar.record_tracker import RecordTracker
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.work_queue import WorkQueue
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

#: Many containers exit immediately; this delay avoids registering them.
_UPDATE_DELAY_S: Final = 0.05
#: After this time `docker run --rm` has removed the container.
_REMOVAL_DELAY_S: Final = 0.5
_RETRY_S: Final = 5.0


class Registrar(ABC):
    """Keeps the DNS names and records of containers in sync with Docker.

    Run `run` as a task, pass Docker's events to `on_event`, and call `resync` on each subscription.
    """

    def __init__(self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor) -> None:
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._queue = WorkQueue(docker)
        self._record_tracker = RecordTracker(docker, router, monitor, self._queue)
        self._records = self._record_tracker.publisher
        self._has_retry = self._has_resync = False
        #: Running containers that Docker could not inspect, and for which another attempt is pending.
        self._uninspected: set[str] = set()
        #: Containers to inspect once they run.
        self._starting: set[str] = set()
        self._died: set[str] = set()
        #: Stopped containers for which another process may have registered names.
        self._maybe_named: set[str] = set()
        #: Stopped containers whose names could not be removed from the router. After a restart it keeps
        #: serving old names for a while.
        self._unreported: set[str] = set()
        #: Containers that were renamed while the router was down, and their former names.
        self._renamed: list[tuple[str, str]] = []
        #: Names that we registered. Only these may be removed while a container runs.
        self._names: dict[str, Set[DnsName]] = {}
        monitor.add_listener(self.resync)

    @abstractmethod
    async def _select(self, running: Mapping[str, RunningContainer]) -> Collection[str]:
        """The containers that may need names. `running` has what Docker's list says, by ID."""

    @abstractmethod
    async def _find_wanted(self, container: RunningContainer, domain: str) -> Set[DnsName]:
        """The names that the container should have."""

    def _is_ours(self, container_id: str) -> bool:
        """Whether we remove a container's names when it stops, including those that others registered."""
        return True

    def _affects_record(self, event: Event) -> bool:
        """Whether the event may change a record, even one that `weave attach` put without our knowledge."""
        return event.action == "rename" or event.action in HEALTH_ACTIONS

    def _has_names(self, container_id: str) -> bool:
        return container_id in self._names

    def _remember(self, container_id: str, names: Set[DnsName]) -> None:
        self._names[container_id] = names

    def on_event(self, event: Event) -> None:
        self._record_tracker.on_event(event)
        if event.action not in HEALTH_ACTIONS:
            self._queue.invalidate(event.container_id)
        if self._is_ours(event.container_id):
            self._queue.put_nowait(partial(self._handle, event))
        self._queue.put_nowait(partial(self._follow_record, event))

    def resync(self) -> None:
        """Reconcile everything: events or the router's data may have been lost."""
        if not self._has_resync:
            self._has_resync = True
            self._queue.put_nowait(self._compare_all)

    async def run(self) -> None:
        while True:
            work = await self._queue.get()
            # A pending report could restore a record that this work removes.
            await self._record_tracker.signal_reports.wait()
            try:
                await work()
            except DockerError as error:
                log.warning("%s", error)
                self._compare_later()  # the comparison finds whatever was missed
            except Exception:
                self._compare_later()
                raise

    def _compare_later(self) -> None:
        if not self._has_retry:
            self._has_retry = True
            self._queue.put_later(_RETRY_S, self._compare_all)

    async def _handle(self, event: Event) -> None:
        if not isinstance(event, ContainerEvent):
            return
        container_id = event.container_id
        has_died = container_id in self._died
        if event.action == "start":
            self._died.discard(container_id)
            await self._withdraw_maybe_named(container_id)  # now, because it may be named again soon
            # It may have been restarted and named before its `die` event arrived.
            if has_died or container_id in self._starting:
                self._update_later(container_id, _UPDATE_DELAY_S)
        elif event.action == "rename" and self._has_names(container_id):
            self._update(container_id, old_name=event.old_name)
        elif event.action in ("die", "destroy"):
            self._starting.discard(container_id)
            (self._died.add if event.action == "die" else self._died.discard)(container_id)
            if self._has_names(container_id):
                await self._withdraw(container_id)
            elif not has_died:
                self._maybe_named.add(container_id)
                self._queue.put_later(_REMOVAL_DELAY_S, partial(self._withdraw_maybe_named, container_id))

    def _update_later(self, container_id: str, delay_s: float) -> None:
        """Update a container's names after a delay, unless that was done or it has exited by then."""

        async def update() -> None:
            if container_id in self._starting:
                self._update(container_id)

        self._starting.add(container_id)
        self._queue.put_later(delay_s, update)

    def _catch_up(self, container_id: str) -> None:
        """Update a container that a comparison could not inspect, and retry while it runs.

        A lasting error must not keep repeating the full comparison.
        """

        async def update(inspection: Inspection) -> None:
            self._uninspected.remove(container_id)
            try:
                await self._update_names(inspection, adds_all=True)
            except QueryError:
                if await self._docker.call(list_container_rows, filters={"id": container_id}):
                    self._uninspected.add(container_id)
                    asyncio.get_running_loop().call_later(
                        _RETRY_S, self._queue.put_inspected, container_id, update
                    )

        if container_id not in self._uninspected:
            self._uninspected.add(container_id)
            self._queue.put_inspected(container_id, update)

    def _update(self, container_id: str, *, old_name: str = "") -> None:
        """Inspect one container, and then update its names."""
        if old_name or self._monitor.domain is not None:
            self._queue.put_inspected(container_id, partial(self._update_names, old_name=old_name))

    async def _update_names(
        self, inspection: Inspection, *, old_name: str = "", adds_all: bool = False
    ) -> None:
        if (container := inspection.result()) is None:
            return
        container_id = container.id
        if old_name and self._monitor.contact is None:
            self._renamed.append((container_id, old_name))
        if (domain := self._monitor.domain) is None:
            return
        self._starting.discard(container_id)
        await self._record_tracker.put(container)
        wanted = await self._find_wanted(container, domain)
        present = self._names.get(container_id, frozenset())
        if old_name:  # `weave attach` may have registered it
            present = present | (await self._find_wanted(replace(container, name=old_name), domain) - wanted)
        await self._replace_names(container_id, present, wanted, adds_all=adds_all)

    async def _replace_names(
        self, container_id: str, present: Set[DnsName], wanted: Set[DnsName], *, adds_all: bool = False
    ) -> None:
        self._remember(container_id, wanted)
        kept = {name.address for name in wanted}
        for name in sorted(present - wanted):
            await self._remove(name, with_address=name.address not in kept)
        for name in sorted(wanted if adds_all else wanted - present):
            await self._add(name)

    async def _follow_record(self, event: Event) -> None:
        if self._monitor.domain is not None and self._affects_record(event):
            self._record_tracker.refresh(event.container_id)

    async def _withdraw_maybe_named(self, container_id: str) -> None:
        if container_id in self._maybe_named:
            await self._withdraw(container_id)

    async def _withdraw(self, container_id: str) -> None:
        """Remove all names of a container, including those that commands registered."""
        self._maybe_named.discard(container_id)
        self._remember(container_id, frozenset())
        del self._names[container_id]
        if self._monitor.contact is None:
            self._unreported.add(container_id)
        elif self._monitor.domain is not None:
            await self._remove_all(container_id)

    async def _compare_all(self) -> None:
        """Compare the names that should exist with those that the router has.

        The router is queried first; otherwise a container that starts in between would look dead.
        """
        self._has_retry = self._has_resync = False
        if (domain := self._monitor.domain) is None:
            return
        unreported = self._unreported
        self._unreported = set()
        for container_id in unreported:
            await self._remove_all(container_id)
        renamed = self._renamed
        self._renamed = []
        for container_id, old_name in renamed:
            self._update(container_id, old_name=old_name)
        try:
            present = await read_registered(self._router)
            published = await self._records.read_published()
        except RouterError as error:
            log.warning("cannot compare names: %s", error)
            self._monitor.report_failure()
            return
        named = {name.container for name in present if self._is_ours(name.container)}
        running = {row["Id"]: read_listed(row) for row in await self._docker.call(list_container_rows)}
        wanted = await self._compare_running(running, published, domain)
        for container_id in sorted(set(published).difference(running)):
            await self._record_tracker.remove(container_id)
        await self._replace_all(present, wanted, stopped=named.difference(running))

    async def _compare_running(
        self, running: Mapping[str, RunningContainer], published: Collection[str], domain: str
    ) -> dict[str, Set[DnsName]]:
        """Put the records of the containers in Docker's list, and return the names that they should have."""
        selected = await self._select(running)
        # These first: a restarted router takes its list as complete once all interfaces have records.
        first = sorted(key for key, listed in running.items() if has_record_without_network(listed))
        ids = dict.fromkeys((*first, *sorted({*selected, *published}.intersection(running))))
        inspections = await self._docker.inspect_many(ids)
        wanted: dict[str, Set[DnsName]] = {}
        for key in ids:
            if key not in inspections or isinstance(inspections[key].exception(), QueryError):
                if key in selected:
                    wanted[key] = await self._keep(running[key], domain)
                    self._catch_up(key)
                    continue
                if key in self._names or key not in published:  # otherwise, another process knows it better
                    await self._keep(running[key], domain)
                if key not in inspections:
                    self._record_tracker.refresh(key)
            elif container := inspections[key].result():  # if it has just stopped, an event follows
                await self._record_tracker.put(container)
                if key in selected:
                    wanted[key] = await self._find_wanted(container, domain)
        return wanted

    async def _keep(self, listed: RunningContainer, domain: str) -> Set[DnsName]:
        """Put the record of a busy or damaged container from what is known, and return its names."""
        with self._monitor.logging_failure(f"update the record of {listed.id[:12]}"):
            container = await self._records.complete(listed)
            if record := await self._records.update(container):
                addresses = {address for endpoint in record.endpoints for address in endpoint.addresses}
                wanted = await self._find_wanted(container, domain)
                return add_names(wanted, self._names.get(listed.id, frozenset()), addresses)
            if container.pid:  # otherwise, it may have an interface from `weave attach`
                return frozenset()
        return self._names.get(listed.id, frozenset())

    async def _replace_all(
        self, present: Set[DnsName], wanted: dict[str, Set[DnsName]], stopped: Set[str]
    ) -> None:
        """Add missing names; remove outdated ones of ours, and all names of stopped containers.

        Other names of running containers come from `weave dns-add` and stay, as do names whose owner is not a
        container, such as weave:extern.
        """
        old, new = (set[DnsName]().union(*names.values()) for names in (self._names, wanted))
        for container_id in self._names.keys() | wanted.keys():
            self._remember(container_id, wanted.get(container_id, frozenset()))
        self._names = wanted
        for container_id in sorted(stopped):
            await self._remove_all(container_id)
        for name in sorted((old - new) & present):
            await self._remove(name)
        for name in sorted(new - present):
            await self._add(name)

    async def _add(self, name: DnsName) -> None:
        with self._monitor.logging_failure(f"register {name.fqdn}"):
            await self._router.add_name(
                name.container,
                name.address,
                name.fqdn,
                local_subnet=name.local_subnet,
                is_hostname=name.is_hostname,
            )
            log.info(
                "registered %s for %s at %s", name.fqdn, name.container[:12], format_address(name.address)
            )

    async def _remove(self, name: DnsName, *, with_address: bool = False) -> None:
        """Remove a DNS name from the router, and log any failure.

        with_address: remove all names for the address, which may now be reassigned.
        """
        with self._monitor.logging_failure(f"withdraw {name.fqdn}"):
            fqdn = None if with_address else name.fqdn
            await self._router.remove_names(name.container, name.address, fqdn=fqdn)

    async def _remove_all(self, container_id: str) -> None:
        with self._monitor.logging_failure(f"withdraw the names of {container_id[:12]}"):
            try:
                await self._router.remove_names(container_id)
                await self._records.remove(container_id)
            except RouterUnreachableError:
                self._unreported.add(container_id)
                raise
