"""Attaches containers that were created through the proxy, once after each start.

There is one job per container, whether a client, an event or the list of running containers asks for it. What
happens on failure:

- A client waits for the start: it gets the error at once, and the container is killed.
- Docker restarted the container: the job waits for an absent router. On other errors it kills the container,
  so that the restart policy applies.
- The container was running before the proxy: the job repeats, and never kills it.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, HostError, RouterError, WeaveError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import cancel, in_thread
from weave_cli.daemon.timeouts import wait_for_event
from weave_cli.deploy.own_containers import kill_container
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.host.devices.guest import is_entrypoint_released, release_entrypoint
from weave_cli.proxy.http.exchange import describe
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.registrar import ProxyRegistrar
from weave_cli.proxy.rewriting.attachment import attach_now, obtain_addresses
from weave_cli.proxy.rewriting.engine import Engine
from weave_cli.proxy.rewriting.proxied import LeftAlone, ProxiedContainer, explain_exit
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachable

log = logging.getLogger(__name__)

_FIRST_PAUSE_S: Final = 1.0
_PAUSE_GROWTH: Final = 1.5
_LONGEST_PAUSE_S: Final = 20.0

#: How long Docker's event for an end may take.
_NEWS_LIMIT_S: Final = 10.0
_MAX_ENDS: Final = 1000

#: Jobs that attach at the same time. Most of the work holds a lock anyway.
_MAX_AT_ONCE: Final = 8

_DIED: Final = frozenset({Code.CONTAINER_DIED, Code.CONTAINER_NOT_RUNNING, Code.CONTAINER_UNKNOWN})


class NotAttached(Exception):
    """A container was not attached; is_its_own: because its program cannot be started."""

    def __init__(self, reason: str, *, is_its_own: bool = False) -> None:
        super().__init__(reason)
        self.is_its_own = is_its_own


@dataclass(slots=True, kw_only=True)
class _Start:
    """A start for which a client waits."""

    program: str
    has_news: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the container has started or ended."""


@dataclass(slots=True)
class _Job:
    task: asyncio.Task[None]
    retry: asyncio.Event = field(default_factory=asyncio.Event)
    trouble: str | None = None
    """The last error, while it is repeated."""
    is_restarted: bool = False
    """The container was started again meanwhile."""


class Attacher:
    def __init__(
        self,
        docker: AsyncDockerClient,
        router: AsyncRouterClient,
        settings: Settings,
        options: RewritingOptions,
        registrar: ProxyRegistrar,
    ) -> None:
        self._docker = docker
        self._router = router
        self._settings = settings
        self._options = options
        self._registrar = registrar
        self._engine = Engine(settings)
        self._jobs: dict[str, _Job] = {}
        self._slots = asyncio.Semaphore(_MAX_AT_ONCE)
        self._awaited: dict[str, list[_Start]] = {}
        #: Containers that need nothing more until they end, with the pid of their first process.
        self._settled: dict[str, int] = {}
        #: Exit statuses. They outlive a removal, because `docker run --rm` removes before we can explain.
        self._ends: dict[str, int | None] = {}
        #: Successful jobs per container, so that `settle` also knows of one that has ended since.
        self._successes: dict[str, int] = {}

    @contextmanager
    def awaited(self, container: ProxiedContainer) -> Iterator[int]:
        """Use this around a client's start; yields the argument `before` of `settle`."""
        starts = self._awaited.setdefault(container.id, [])
        starts.append(_Start(program=container.program))
        try:
            yield self._successes.get(container.id, 0)
        finally:
            starts.pop()
            if not starts:
                del self._awaited[container.id]

    def is_awaited(self, container_id: str) -> bool:
        return container_id in self._awaited

    def find_trouble(self, container_id: str) -> str | None:
        """The last error, if it is not attached yet."""
        return self._jobs[container_id].trouble if container_id in self._jobs else None

    async def settle(self, container_id: str, before: int | None = None) -> None:
        """Wait until the container is attached, if it is to be; raises NotAttached.

        before: from `awaited`. A success since then counts, even if the container has ended.
        """
        if before is not None and self._successes.get(container_id, 0) > before:
            return
        await asyncio.shield(self._begin(container_id, is_new=True))

    def on_start(self, container_id: str) -> None:
        self._ends.pop(container_id, None)
        if container_id in self._jobs:
            self._jobs[container_id].is_restarted = True
            self._wake_clients(container_id)
        self._begin(container_id, is_new=True)

    def on_end(self, container_id: str, status: int | None) -> None:
        self._settled.pop(container_id, None)
        self._ends[container_id] = status
        self._wake_clients(container_id)
        while len(self._ends) > _MAX_ENDS:
            del self._ends[next(iter(self._ends))]

    def _wake_clients(self, container_id: str) -> None:
        for start in self._awaited.get(container_id, ()):
            start.has_news.set()

    def on_removal(self, container_id: str) -> None:
        self._successes.pop(container_id, None)
        self._settled.pop(container_id, None)

    async def look_at_all(self) -> None:
        """Attach running containers that still need it."""
        for container_id in await self._engine.list_proxied():
            self._begin(container_id, is_new=False)

    def retry_now(self) -> None:
        """The router is back."""
        for job in self._jobs.values():
            job.retry.set()

    async def close(self) -> None:
        await cancel(*(job.task for job in self._jobs.values()))

    def _begin(self, container_id: str, *, is_new: bool) -> asyncio.Task[None]:
        """Return the job for this container, or start one."""
        if container_id in self._jobs:
            self._jobs[container_id].retry.set()
        else:
            task = asyncio.create_task(self._work(container_id, is_new=is_new))
            task.add_done_callback(lambda _: self._finish(container_id))
            self._jobs[container_id] = _Job(task)
        return self._jobs[container_id].task

    def _finish(self, container_id: str) -> None:
        job = self._jobs.pop(container_id)
        if job.task.cancelled() or (problem := job.task.exception()) is None:
            return
        if not isinstance(problem, NotAttached):
            log.error("attaching %s failed: unexpected error", container_id[:12], exc_info=problem)
        if job.is_restarted:
            # The job may have failed for the earlier start, so the new one needs its own.
            self._begin(container_id, is_new=True)

    async def _work(self, container_id: str, *, is_new: bool) -> None:
        job, pause_s = self._jobs[container_id], _FIRST_PAUSE_S
        while True:
            found = None
            try:
                found = await self._engine.find_proxied(container_id)
                if found is None and not self.is_awaited(container_id):
                    return  # not ours
                if found is None or not found.pid:
                    raise DockerError(f"Container {container_id[:12]} died", code=Code.CONTAINER_DIED)
                if self._settled.get(container_id) != found.pid:
                    await self._attach(found)
                    self._settled[container_id] = found.pid
                self._successes[container_id] = self._successes.get(container_id, 0) + 1
                return
            except Exception as failure:
                problem = _understood(failure, container_id)
                if problem.code in _DIED:
                    await self._check_end(container_id, problem)
                    if not job.is_restarted:
                        return
                    job.is_restarted = False
                    continue
                reason = describe(problem)
                # If Docker did not answer, there is no pid to kill.
                may_pass = isinstance(problem, RouterUnreachable) or (
                    found is None and isinstance(problem, DockerError)
                )
                if self.is_awaited(container_id) or (is_new and not may_pass):
                    await self._give_up(container_id, found, reason)
                    raise NotAttached(reason) from None
                log.warning("cannot attach %s yet: %s", container_id[:12], reason)
                job.trouble = reason
            await wait_for_event(job.retry, pause_s)
            job.retry.clear()
            pause_s = min(pause_s * _PAUSE_GROWTH, _LONGEST_PAUSE_S)

    async def _attach(self, found: ProxiedContainer) -> None:
        """Raises WeaveError."""
        member = found.decide(wants_default_ipalloc=self._options.wants_default_ipalloc)
        is_attached = False
        with suppress(ProcessLookupError):  # attaching says that it has died
            is_attached = await in_thread(lambda: is_entrypoint_released(found.pid), "namespace")
        await self._registrar.track(found.id, is_attached=is_attached)
        if is_attached:
            return
        if isinstance(member, LeftAlone):
            # The proxy had other options when it was created.
            log.info("leaving %s alone because %s", found.id[:12], member.reason)
            with suppress(ProcessLookupError):
                await in_thread(lambda: release_entrypoint(found.pid), "namespace")
            return
        try:
            await obtain_addresses(self._router, self._settings, found.id, member)
            async with self._slots:
                await self._docker.call(attach_now, self._settings, self._options, found, member)
        except Exception:
            # Not on cancellation, because the thread goes on for a moment.
            with suppress(RouterError):
                await self._router.release_all(found.id)
            raise
        log.info("attached %s", found.id[:12])

    async def _check_end(self, container_id: str, problem: WeaveError) -> None:
        """Look why a container ended before it was attached.

        Returns if somebody ended or restarted it while a client waits, as its start has succeeded. Raises
        NotAttached otherwise.
        """
        starts = self._awaited.get(container_id)
        if not starts:
            raise NotAttached(problem.message)
        start, job = starts[-1], self._jobs[container_id]
        with suppress(TimeoutError):
            async with asyncio.timeout(_NEWS_LIMIT_S):
                while container_id not in self._ends and not job.is_restarted:
                    start.has_news.clear()
                    await start.has_news.wait()
        reason = explain_exit(self._ends.get(container_id), start.program)
        if reason is None:
            if container_id in self._ends or job.is_restarted:
                return
            raise NotAttached(problem.message)
        # Stop restarts: Docker itself would not have started the container.
        with suppress(DockerError):
            await self._engine.stop(container_id)
        raise NotAttached(reason, is_its_own=True)

    async def _give_up(self, container_id: str, found: ProxiedContainer | None, reason: str) -> None:
        log.warning("cannot attach %s, which ends: %s", container_id[:12], reason)
        if self.is_awaited(container_id):
            try:
                return await self._docker.call(kill_container, container_id)
            except DockerError as error:
                log.warning("ending the process of %s ourselves: %s", container_id[:12], error)
        if found is not None and found.pid:
            with suppress(ProcessLookupError):
                os.kill(found.pid, signal.SIGKILL)


def _understood(failure: Exception, container_id: str) -> WeaveError:
    """Turn bugs into errors that somebody sees, because the container waits."""
    if isinstance(failure, WeaveError):
        return failure
    log.error("attaching %s failed", container_id[:12], exc_info=failure)
    return HostError(f"attaching failed: {failure!r}", hint="See 'docker logs weaveproxy'.")
