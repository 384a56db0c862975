"""Runs the address core in plugin and proxy: makes its calls, saves its table, and wakes it.

Either daemon may run alone, so both follow attached containers. Their calls for those are idempotent.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from weave_cli.addresses.controller import AddressController, Timing
from weave_cli.addresses.messages import (
    Allocate,
    Call,
    CheckExhausted,
    Claim,
    GrantRequest,
    OwnerRestored,
    Probe,
    ReadContainers,
    ReadUsage,
    Release,
    Reply,
    Usage,
)
from weave_cli.addresses.observation import ContainerReader, is_container_running, read_containers, read_usage
from weave_cli.addresses.table import AddressTable, Key, Store
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, HostError, RouterError, StoreError, WeaveError, describe_error
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.lock import owner_lock
from weave_cli.base.logs import LogReporter
from weave_cli.daemon.tasks import Tasks, cancel, in_thread
from weave_cli.daemon.timers import Timer
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.engine.lookup import inspect_container
from weave_cli.net.addresses import Cidr
from weave_cli.router_api import endpoints
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

log = logging.getLogger(__name__)

_CLOSE_LIMIT_S: Final = 1.0
#: Docker does not respond while it starts.
_LOOKUP_LIMIT_S: Final = 1.0
#: The host's lock file, as the plugin's container sees it.
_MOUNTED_LOCK: Final = HOST_FILES / "run/weave.lock"


class Ipam(NamedTuple):
    """What the runner needs to serve Docker's requests."""

    drivers: Collection[str]
    store: Store
    is_in_use: Callable[[int, str], Awaitable[bool]]
    """Performs a Probe."""


class AddressRunner:
    """Pass Docker's events to `on_event`, and call `resync` whenever Docker or the router returns."""

    def __init__(
        self,
        docker: AsyncDockerClient,
        router: AsyncRouterClient,
        timing: Timing,
        *,
        on_owner_restored: Callable[[], None],
        ipam: Ipam | None = None,
    ) -> None:
        """Load the table. Raises StoreError."""
        self._docker = docker
        self._router = router
        self._on_owner_restored = on_owner_restored
        self._ipam = ipam
        self.table = AddressTable()
        """For reading only."""
        if ipam:
            self.table.load(ipam.store)
        self._core = AddressController(self.table, timing, serves_docker=ipam is not None, now=read_steady())
        self._replies: dict[GrantRequest, asyncio.Future[Cidr]] = {}
        self._running = Tasks("cannot process the addresses of containers")
        self._tasks: dict[asyncio.Task[None], Call | None] = {}
        self._timer = Timer("addresses of containers", self._wake)
        self._is_closed = False
        self._reader = ContainerReader(ipam.drivers if ipam else ())
        self._not_started: dict[str, bool] = {}
        """The containers that events show as not running, and whether a start has connected them since."""
        self._store_error: StoreError | None = None

    async def request(self, request: GrantRequest) -> Cidr:
        """Return the granted address. Raises WeaveError, or TimeoutError at the request's deadline."""
        reply = self._replies[request] = asyncio.Future[Cidr]()
        self._core.request(request, read_steady())
        self._pump()
        return await reply

    def cancel_allocations(self) -> None:
        """Cancel the allocations whose requests have timed out, so that the router stops reporting them.

        Call this only if the router has just said that it cannot allocate. Otherwise it may have allocated
        an address, which would be lost until the next full observation.
        """
        for task, call in reversed(self._tasks.items()):
            if isinstance(call, Allocate) and not (
                self._core.is_needed(call) or task.done() or task.cancelling()
            ):
                task.cancel()
                self._core.on_result(call, None, read_steady())
        self._pump()

    async def is_in_use(self, address: int) -> bool:
        """Whether an endpoint of this host has the address. Raises WeaveError."""
        assert self._ipam
        return await self._ipam.is_in_use(address, "")

    async def find_user(self, address: int) -> str:
        """The name of the running container that has this address from Docker; empty if it is unknown."""
        assert self._ipam
        with suppress(DockerError, TimeoutError):
            async with asyncio.timeout(_LOOKUP_LIMIT_S):
                containers = await self._docker.call(read_containers, self._ipam.drivers)
            for container in containers.by_id.values():
                addresses = {entry.cidr.address for entry in container.assignments if entry.cidr}
                if container.is_running and address in addresses:
                    return container.name
        return ""

    def delete_endpoint(self, address: int, endpoint: str) -> None:
        self._core.delete_endpoint(address, endpoint, read_steady())
        self._pump()

    def release(self, cidr: Cidr) -> None:
        self._core.release(cidr, read_steady())
        self._pump()

    def on_event(self, event: Event) -> None:
        container = event.container_id
        if not container:
            self._reader.on_networks_changed()
        elif isinstance(event, NetworkEvent) and self._reader.is_other_network(event.network_id):
            return
        elif event.action != "connect" or not self._ipam:
            follows_connect = self._not_started.pop(container, False)
            if event.action in ("create", "die"):
                self._not_started[container] = False
            self._report(event, follows_connect=follows_connect)
        elif container in self._not_started:  # Docker's list shows the address only after the start
            self._not_started[container] = True
        else:
            self._start(self._report_when_connected(event))

    def resync(self) -> None:
        self._not_started.clear()
        self._core.resync(read_steady())
        self._pump()

    async def flush(self) -> None:
        """Wait until no claim or release is in progress."""
        while tasks := [
            task for task, call in self._tasks.items() if isinstance(call, Probe | Claim | Release)
        ]:
            await asyncio.wait(tasks)

    async def close(self) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self.flush(), _CLOSE_LIMIT_S)
        self._is_closed = True
        await cancel(*self._tasks)

    async def _report_when_connected(self, event: Event) -> None:
        """Delay a `connect` event until Docker's list shows its effect, which `inspect` waits for."""
        with suppress(DockerError):
            await self._docker.call(inspect_container, event.container_id)
        self._report(event)

    def _report(self, event: Event, *, follows_connect: bool = False) -> None:
        self._core.on_event(event.action, event.container_id, read_steady(), follows_connect=follows_connect)
        self._pump()

    def _wake(self) -> None:
        self._core.on_wake(read_steady())
        self._pump()

    def _pump(self) -> None:
        if self._is_closed:
            return
        self._save()
        while (action := self._core.next_event()) is not None:
            if isinstance(action, Reply):
                self._reply(action)
            elif isinstance(action, OwnerRestored):
                self._on_owner_restored()
            else:
                self._start(self._run(action), action)
        if (wake_at := self._core.next_wake()) is None:
            self._timer.cancel()
        else:
            self._timer.start(wake_at - read_steady())

    def _save(self) -> None:
        try:
            if self._ipam:
                self.table.save(self._ipam.store)
            self._store_error = None
        except StoreError as error:
            if self._store_error is None:
                log.error("%s", error)
            self._store_error = error

    def _reply(self, reply: Reply) -> None:
        future = self._replies.pop(reply.request)
        result = reply.result
        if isinstance(result, Cidr) and (self._store_error or future.cancelled()):
            # Docker does not learn of the grant, so undo it as Docker would.
            if reply.request.endpoint:
                self._core.delete_endpoint(result.address, reply.request.endpoint, read_steady())
            else:
                self._core.release(result, read_steady())
            result = self._store_error or result
        if future.cancelled():
            return
        if isinstance(result, Cidr):
            future.set_result(result)
        else:
            future.set_exception(result)

    def _start(self, work: Coroutine[object, object, None], call: Call | None = None) -> None:
        task = self._running.start(work)
        self._tasks[task] = call
        task.add_done_callback(self._tasks.pop)

    async def _run(self, call: Call) -> None:
        try:
            result = await self._perform(call)
        except WeaveError as error:
            result = error
        except Exception as error:  # without a result, the core would wait forever
            log.exception("%s failed", call)
            result = WeaveError(describe_error(error))
        self._core.on_result(call, result, read_steady())
        self._pump()

    async def _perform(self, call: Call) -> object:
        drivers = self._ipam.drivers if self._ipam else ()
        match call:
            case Probe():
                assert self._ipam
                return await self._ipam.is_in_use(call.address, call.excluding)
            case Allocate():
                return await self._router.allocate(call.ip_range)
            case CheckExhausted():
                return (await self._router.get_allocator_status()).state is AllocatorState.EXHAUSTED
            case ReadContainers():
                if self._docker.away_s() > 0:  # no events arrive
                    self._reader.on_networks_changed()
                return await self._docker.call(self._reader.read, () if call.is_full else call.changed)
            case ReadUsage():
                return await self._read_usage(call, drivers)
            case Claim():
                await self._claim(call)
            case Release():
                await self._release(call.key)
        return None

    async def _read_usage(self, call: ReadUsage, drivers: Collection[str]) -> Usage:
        owned = await self._router.list_owned()
        keys = {entry.key for entry in self.table}
        if not (call.is_full or call.changed & {*owned, *(key.container for key in keys)}):
            return Usage(owned={})
        read = partial(read_usage, owned=owned, drivers=drivers, read=call, keys=keys)
        # Only a resync claims unknown addresses, so it must be repeated for a busy container.
        return await (
            self._docker.read_many(read, self.resync) if call.is_resync else self._docker.call(read)
        )

    async def _claim(self, claim: Claim) -> None:
        if claim.former_owner:
            with suppress(RouterError):  # the other daemon may have been faster
                await self._router.send(endpoints.release(claim.former_owner, claim.cidr.address))
        await self._router.claim(
            claim.cidr,
            ident=claim.owner,
            no_error_on_unknown=claim.is_in_use,
            check_alive=claim.is_container,
            local_only=claim.is_local_only,
        )

    async def _release(self, key: Key) -> None:
        if not key.container:
            await self._router.release(key.address)
            return
        with ExitStack() as stack:
            await in_thread(lambda: _lock_container(stack, key.container), "lock")
            if await self._docker.call(is_container_running, key.container):
                return
            # No timeout: an abandoned release could take effect after the next attach.
            if await self._router.send(replace(endpoints.release_all(key.container), is_blocking=True)):
                log.info("released the addresses of %s", key.container[:12])
                await self._router.remove_names(key.container)  # in case this was missed when it exited
                await self._router.remove_container(key.container)


def _lock_container(stack: ExitStack, container: str) -> None:
    """Keep commands and the proxy from attaching a container until the stack is closed."""
    path = _MOUNTED_LOCK if _MOUNTED_LOCK.parent.is_dir() else None
    try:
        stack.enter_context(owner_lock(container, LogReporter(), path=path))
    except HostError as error:
        # The next observation claims the address back if the container starts during the release.
        log.warning("releasing the addresses of %s without its lock: %s", container[:12], error)
