"""Keeps the plugin running while Docker stops all containers, until the other containers are disconnected.

When Docker stops, it stops all containers at the same time, ours included, and then calls Leave,
DeleteEndpoint and ReleaseAddress for each. Without the plugin each call would take 15 s and more, and
endpoints and addresses would be left behind. Docker's API is already closed by then.

A `docker stop` of all containers has the same effect, but the API still responds and reports each signal.

The plugin's container has a long stop timeout for this. Docker's usual 15 s are too short for hundreds of
containers, and some would then fail to start again with `task ... already exists`. Stopping only the plugin
takes a second longer, because it first waits for the signals of other containers.
"""

from __future__ import annotations

import asyncio
import logging
import math
import socket
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import HOST_LINK_PREFIX, HOST_PROC_MOUNT, guest_link, host_link
from weave_cli.base.errors import DockerError, StoreError
from weave_cli.base.processes import list_processes, read_age, read_name
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import docker_api
from weave_cli.engine.connection.errors import QueryError
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.stopping_containers import QUIET_S

log = logging.getLogger(__name__)

#: Docker kills us after PLUGIN_STOP_GRACE_S, and we need time to exit.
_LIMIT_S: Final = 75.0
#: Time to wait for the next deletion, before checking whether one can still come.
_IDLE_LIMIT_S: Final = 15.0
_POLL_S: Final = 0.1
#: Docker releases the last address right after deleting the last endpoint.
_LAST_RELEASE_S: Final = 0.5
#: Docker reports the stop signals of all containers within this time.
_SIGNALS_S: Final = 1.0
_API_TIMEOUT_S: Final = 1.0
_DOCKER: Final = "dockerd"
#: A Docker that is shutting down closed its event stream at most this long before it stops us.
_SHUTDOWN_GAP_S: Final = 0.5
#: Allowance for the delay in noticing the closed stream, and in checking the processes.
_SLACK_S: Final = 1.0

_Check = Callable[[], Awaitable[bool]]


async def is_docker_ending(docker: AsyncDockerClient, settings: Settings) -> bool:
    """Whether Docker shuts down. After a crash it also stops containers, but makes no more calls for them.

    systemd restarts it after a tenth of a second.
    """
    away_s = docker.away_s()
    return (
        away_s < _SHUTDOWN_GAP_S
        and not await has_docker_started(within_s=away_s + _SLACK_S)
        and not await is_docker_reachable(settings)
    )


async def is_docker_still_ending(settings: Settings) -> bool:
    """Whether more calls can come. Docker may only have been slow, and with live-restore it exits at once."""
    is_running = await has_docker_started(within_s=math.inf)
    return is_running and not await is_docker_reachable(settings)


async def is_docker_reachable(settings: Settings, timeout_s: float = _API_TIMEOUT_S) -> bool:
    """Whether Docker's API responds. It does not during a shutdown."""

    def probe() -> None:
        with suppress(QueryError), docker_api(settings, "reach Docker", timeout_s=timeout_s) as api:
            api.version()

    try:
        await in_thread(probe, "docker")
    except DockerError:
        return False
    return True


async def has_docker_started(within_s: float, *, processes: str = HOST_PROC_MOUNT) -> bool:
    """Whether a dockerd started within that time; False if the host's processes are not visible."""
    return await in_thread(lambda: any(age_s <= within_s for age_s in read_docker_ages(processes)), "docker")


def read_docker_ages(processes: str) -> Iterator[float]:
    """Seconds since the start of each dockerd."""
    for process in list_processes(Path(processes)):
        with suppress(OSError):  # it has ended
            if read_name(process) == _DOCKER:
                yield read_age(process)


async def drain_endpoints(
    journal: Journal, is_ending: _Check, is_still_ending: _Check, *, limit_s: float = _LIMIT_S
) -> bool:
    """If Docker is shutting down, wait until it has deleted the endpoints of all containers.

    Returns whether the wait was given up during a shutdown. Then no other wait can help, although Docker may
    seem to be up: its event stream can stay open, and systemd still accepts connections to its socket.
    """
    try:
        remaining = journal.list_endpoints(is_gone=False)
        has_attached = any(name.startswith(HOST_LINK_PREFIX) for name in _list_devices())
        if not (remaining or has_attached) or not await is_ending():
            return False
        if has_attached:  # they have no endpoints, but the registrar must tell the router that they stop
            await asyncio.sleep(_SIGNALS_S)
        log.info("Docker is shutting down: waiting for endpoints to be deleted (%d left)", len(remaining))
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                await _wait_for_deletions(journal, is_still_ending)
        await asyncio.sleep(_LAST_RELEASE_S)
        if remaining := journal.list_endpoints(is_gone=False):
            log.warning("timed out waiting for endpoints to be deleted (%d left)", len(remaining))
            return await is_still_ending()
    except StoreError as error:
        log.error("%s", error)
    return False


async def _wait_for_deletions(journal: Journal, is_still_ending: _Check) -> None:
    clock = asyncio.get_running_loop().time
    began = active_at = clock()
    remaining = set(journal.list_endpoints(is_gone=False))
    doubtful = remaining - _select_in_containers(remaining)  # these are being deleted, or are stale
    while remaining:
        await asyncio.sleep(_POLL_S)
        before = remaining
        remaining = set(journal.list_endpoints(is_gone=False))
        if clock() > began + _IDLE_LIMIT_S:
            remaining -= doubtful
        if len(remaining) < len(before):
            active_at = clock()
        elif clock() > active_at + _IDLE_LIMIT_S:
            if not _select_in_containers(remaining) or not await is_still_ending():
                return
            active_at = clock()  # a container is slow to stop


def _select_in_containers(endpoint_ids: Iterable[str]) -> set[str]:
    """Return the endpoints whose interface is in a container."""
    devices = _list_devices()
    return {key for key in endpoint_ids if host_link(key) in devices and guest_link(key) not in devices}


def _list_devices() -> set[str]:
    return {name for _, name in socket.if_nameindex()}


async def outlast_stopping_containers(journal: Journal, is_stop_in_progress: _Check) -> None:
    """If other containers are being stopped with the plugin, wait until none of them needs it."""
    loop = asyncio.get_running_loop()
    signalled_by = loop.time() + QUIET_S
    try:
        if not journal.list_endpoints(is_gone=False):
            return
        async with asyncio.timeout(_LIMIT_S):
            while journal.list_endpoints(is_gone=False):
                if not await is_stop_in_progress() and loop.time() > signalled_by:
                    return
                await asyncio.sleep(_POLL_S)
        await asyncio.sleep(_LAST_RELEASE_S)
    except TimeoutError:
        log.warning("timed out waiting for other containers to stop")
    except (DockerError, StoreError) as error:
        log.error("%s", error)
