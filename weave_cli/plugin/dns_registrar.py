"""Registers the DNS names of containers with the router, and removes them when containers stop.

One queue serializes Docker's events and `resync`, which compares all names after each subscription and each
return of the router.

Work is delayed a little so that it does not compete with `docker run` for the processors: a container is
inspected shortly after its start, and skipped if it has ended by then.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from weave_cli.addresses import Cidr, format_address
from weave_cli.api.aio import AsyncRouterClient
from weave_cli.api.sync import RouterUnreachable
from weave_cli.containers.async_client import AsyncDockerClient
from weave_cli.containers.attachments import AttachedContainer, find_attached, list_running_ids
from weave_cli.containers.events import Event, NetworkEvent
from weave_cli.errors import DockerProblem, RouterProblem, StoreProblem
from weave_cli.host.veth import is_link_present
from weave_cli.names import GLOBAL_DRIVER, HOST_LINK_PREFIX
from weave_cli.plugin.dns_names import DnsName, attached_names, read_registered, wanted_names
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.network_scope import LocalSubnets, list_scopes
from weave_cli.plugin.protocol import host_link
from weave_cli.plugin.router_monitor import RouterMonitor

log = logging.getLogger(__name__)

#: A container that is connected at its start reports the start within this time.
_START_DELAY_S: Final = 0.5

#: A container that was connected before we subscribed reports its start within this time.
_SUBSCRIPTION_GAP_S: Final = 60.0

#: A connection that a restart of the plugin interrupted still looks like one. It is undone within this time.
_UNDO_S: Final = 10.0

#: Many containers end immediately; this delay saves naming them.
_UPDATE_DELAY_S: Final = 0.05

#: After this time `docker run --rm` has removed the container.
_REMOVAL_DELAY_S: Final = 0.5

_RETRY_S: Final = 5.0


class DnsRegistrar:
    """Keeps the router's DNS names in step with running containers."""

    def __init__(
        self,
        docker: AsyncDockerClient,
        router: AsyncRouterClient,
        monitor: RouterMonitor,
        journal: Journal,
        drivers: Collection[str],
        *,
        retry_s: float = _RETRY_S,
        is_link_present: Callable[[str], bool] = is_link_present,
    ) -> None:
        """drivers: containers on networks of these drivers get names.

        is_link_present: does this host have a network interface of that name?
        """
        self._is_link_present = is_link_present
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._journal = journal
        self._drivers = frozenset(drivers)
        self._retry_s = retry_s
        self._has_retry = False
        self._queue: asyncio.Queue[Callable[[], Awaitable[None]]] = asyncio.Queue()
        self._networks: dict[str, LocalSubnets] = {}
        self._connecting: set[str] = set()
        self._died: set[str] = set()
        #: Stopped containers for which somebody else may have registered names.
        self._maybe_named: set[str] = set()
        #: Stopped containers whose names the router was not told to remove. After a restart it answers with
        #: former names for a while.
        self._unreported: set[str] = set()
        self._gap_ends = float("-inf")
        #: Names that the plugin registered, also before a restart. Only these may be removed while a
        #: container runs.
        self._names: dict[str, frozenset[DnsName]] = {}
        for container, address, fqdn in journal.list_names():
            name = DnsName(container=container, address=address, fqdn=fqdn)
            self._names[container] = self._names.get(container, frozenset()) | {name}

    def on_event(self, event: Event) -> None:
        self._queue.put_nowait(partial(self._handle, event))

    def on_subscribed(self) -> None:
        """Compare everything. A container that is starting now has already reported its connection."""
        self._gap_ends = asyncio.get_running_loop().time() + _SUBSCRIPTION_GAP_S
        self.resync()
        self._schedule(_UNDO_S, self._resync)

    def resync(self) -> None:
        """Queue a comparison of all names."""
        self._queue.put_nowait(self._resync)

    async def run(self) -> None:
        while True:
            work = await self._queue.get()
            try:
                await work()
            except DockerProblem as problem:
                log.warning("%s", problem)
                if not self._has_retry:  # resync finds whatever was missed
                    self._has_retry = True
                    asyncio.get_running_loop().call_later(self._retry_s, self.resync)

    def _schedule(self, delay_s: float, work: Callable[[], Awaitable[None]]) -> None:
        asyncio.get_running_loop().call_later(delay_s, self._queue.put_nowait, work)

    async def _handle(self, event: Event) -> None:
        container_id = event.container_id
        if isinstance(event, NetworkEvent):
            if event.driver in self._drivers:
                await self._handle_network(event)
        elif event.action == "start":
            await self._handle_start(container_id)
        elif event.action == "rename" and container_id in self._names:
            await self._update(container_id)
        elif event.action in ("die", "destroy"):
            await self._handle_end(event.action, container_id)

    async def _handle_start(self, container_id: str) -> None:
        await self._withdraw_maybe_named(container_id)  # now, because it may be named again soon
        if asyncio.get_running_loop().time() < self._gap_ends:
            self._connecting.add(container_id)
        if container_id in self._died:
            # It may have been restarted and named before its `die` event arrived.
            self._died.discard(container_id)
            self._connecting.add(container_id)
        if container_id in self._connecting:
            self._schedule(_UPDATE_DELAY_S, partial(self._update_if_connecting, container_id))

    async def _handle_end(self, action: str, container_id: str) -> None:
        self._connecting.discard(container_id)
        has_died = container_id in self._died
        (self._died.add if action == "die" else self._died.discard)(container_id)
        if container_id in self._names:
            await self._withdraw(container_id)
        elif not has_died:
            self._maybe_named.add(container_id)
            self._schedule(_REMOVAL_DELAY_S, partial(self._withdraw_maybe_named, container_id))

    async def _withdraw_maybe_named(self, container_id: str) -> None:
        if container_id in self._maybe_named:
            await self._withdraw(container_id)

    async def _handle_network(self, event: NetworkEvent) -> None:
        container_id = event.container_id
        if event.action == "connect":
            self._connecting.add(container_id)
            self._schedule(_START_DELAY_S, partial(self._update_if_connecting, container_id))
            if event.network_id not in self._networks:
                await self._learn_network(event.network_id, event.driver)
        elif event.action == "disconnect" and container_id in self._names:
            await self._update(container_id)
        elif event.action == "destroy":
            self._networks.pop(event.network_id, None)

    async def _learn_network(self, network_id: str, driver: str) -> None:
        """Only networks of one driver may exist on this host only: the others need no question to Docker."""
        if driver == GLOBAL_DRIVER:
            self._networks = await self._docker.call(list_scopes, self._drivers)
        else:
            self._networks[network_id] = None

    async def _update_if_connecting(self, container_id: str) -> None:
        if container_id in self._connecting:
            await self._update(container_id)

    async def _update(self, container_id: str) -> None:
        """Inspect one container and update its names."""
        contact = self._monitor.contact
        if contact is None or contact.domain is None:
            return  # a resync will follow
        found = await self._docker.call(find_attached, container_id)
        if found is None:
            await self._withdraw(container_id)
        elif found.is_running:
            self._connecting.discard(container_id)
            owned = await self._read_owned() if self._is_attached(found.pid) else {}
            await self._apply(container_id, self._wanted(found, contact.domain, owned))

    async def _apply(self, container_id: str, wanted: frozenset[DnsName]) -> None:
        present = self._names.get(container_id, frozenset())
        self._names[container_id] = wanted
        if wanted != present:
            self._record(container_id)
        kept = {name.address for name in wanted}
        for name in sorted(present - wanted):
            await self._remove(name, with_address=name.address not in kept)
        for name in sorted(wanted - present):
            await self._add(name)

    async def _withdraw(self, container_id: str) -> None:
        """Remove all names of a container, including those that commands registered."""
        self._maybe_named.discard(container_id)
        if self._names.pop(container_id, None):
            self._record(container_id)
        if self._monitor.contact is None:
            self._unreported.add(container_id)
        elif self._monitor.contact.domain is not None:
            await self._remove_all(container_id)

    def _wanted(
        self, found: AttachedContainer, domain: str, owned: Mapping[str, Sequence[Cidr]]
    ) -> frozenset[DnsName]:
        """Names on Docker networks and from `weave attach`; owned: addresses by container.

        Docker still lists a network that it failed to connect the container to. Its address may be another
        container's by now, but there is no interface.
        """
        connected = tuple(one for one in found.attachments if self._is_link_present(host_link(one.id)))
        names = wanted_names(replace(found, attachments=connected), self._networks, domain)
        if self._is_attached(found.pid):
            names |= attached_names(found, (cidr.address for cidr in owned.get(found.id, ())), domain)
        return names

    def _is_attached(self, pid: int) -> bool:
        """Is the process's container attached with `weave attach`? Its host interface exists then."""
        return pid > 0 and self._is_link_present(f"{HOST_LINK_PREFIX}{pid}")

    async def _read_owned(self) -> Mapping[str, Sequence[Cidr]]:
        try:
            return await self._router.list_owned()
        except RouterProblem as problem:
            self._report_failure("ask for the addresses of containers", problem)
            return {}

    async def _resync(self) -> None:
        """Compare the names that should exist with those that the router has.

        The router is asked first, or a container that starts in between would look dead.
        """
        self._has_retry = False
        contact = self._monitor.contact
        if contact is None or contact.domain is None:
            return
        unreported, self._unreported = self._unreported, set()
        for container_id in unreported:
            await self._remove_all(container_id)
        try:
            present = await read_registered(self._router)
        except RouterProblem as problem:
            log.warning("cannot compare names: %s", problem)
            self._monitor.report_failure()
            return
        self._networks = await self._docker.call(list_scopes, self._drivers)
        running, attached = await self._docker.call(list_running_ids, frozenset(self._networks))
        owned = await self._read_owned()
        wanted: dict[str, frozenset[DnsName]] = {}
        for container_id in sorted({*attached, *owned} & running):
            found = await self._docker.call(find_attached, container_id)
            if found is not None and found.is_running:
                wanted[container_id] = self._wanted(found, contact.domain, owned)
        former, self._names = self._names, wanted
        for container_id in former.keys() | wanted.keys():
            if former.get(container_id) != wanted.get(container_id):
                self._record(container_id)
        await self._sync_router(present, wanted=_union(wanted), former=_union(former), running=running)

    async def _sync_router(
        self,
        present: frozenset[DnsName],
        *,
        wanted: frozenset[DnsName],
        former: frozenset[DnsName],
        running: frozenset[str],
    ) -> None:
        """Add missing names; remove outdated ones of ours, and all names of stopped containers.

        Other names of running containers come from `weave dns-add` and stay, as do names whose owner is no
        container, such as weave:extern.
        """
        for container_id in sorted({name.container for name in present} - running):
            await self._remove_all(container_id)
        for name in sorted((former - wanted) & present):
            await self._remove(name)
        for name in sorted(wanted - present):
            await self._add(name)

    def _record(self, container_id: str) -> None:
        try:
            names = self._names.get(container_id, frozenset())
            self._journal.save_names(container_id, ((name.address, name.fqdn) for name in names))
        except StoreProblem as problem:
            log.warning("%s", problem)

    async def _add(self, name: DnsName) -> None:
        try:
            await self._router.add_name(
                name.container,
                name.address,
                name.fqdn,
                local_subnet=name.local_subnet,
                is_hostname=name.is_hostname,
            )
            log.info("%s is %s at %s", name.fqdn, name.container[:12], format_address(name.address))
        except RouterProblem as problem:
            self._report_failure(f"register {name.fqdn}", problem)

    async def _remove(self, name: DnsName, *, with_address: bool = False) -> None:
        """with_address: remove all names for the address, which another container may get now."""
        try:
            fqdn = None if with_address else name.fqdn
            await self._router.remove_names(name.container, name.address, fqdn=fqdn)
        except RouterProblem as problem:
            self._report_failure(f"withdraw {name.fqdn}", problem)

    async def _remove_all(self, container_id: str) -> None:
        try:
            await self._router.remove_names(container_id)
        except RouterProblem as problem:
            if isinstance(problem, RouterUnreachable):
                self._unreported.add(container_id)
            self._report_failure(f"withdraw the names of {container_id[:12]}", problem)

    def _report_failure(self, doing: str, problem: RouterProblem) -> None:
        log.warning("cannot %s: %s", doing, problem)
        if isinstance(problem, RouterUnreachable):
            self._monitor.report_failure()


def _union(names: dict[str, frozenset[DnsName]]) -> frozenset[DnsName]:
    return frozenset[DnsName]().union(*names.values())
