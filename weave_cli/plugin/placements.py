"""Enforces this host's placements: keeps containers with the wrong data off the networks of their project.

A service that another host has taken over is disconnected. Others are only refused when they start: a service
with data that is placed elsewhere, and any container from a copy of another host's files.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.constants import MESH_NETWORK, PLACEMENT_LABEL, PROJECT_LABEL
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.daemon.tasks import Tasks, wait_for_event
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import STOPPED_STATUSES, read_labels, read_networks, read_row_name
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.engine.networks import leave_networks
from weave_cli.engine.placement_guards import ensure_guards
from weave_cli.engine.restarts.failed_starts import AWAITS_PLACEMENTS
from weave_cli.net.network_limit import list_keys
from weave_cli.plugin.server import pausing_deadline
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.discovery import SERVICE_LABEL
from weave_cli.router_api.placements import (
    SYNC_TIMEOUT_S,
    CutOff,
    HostPlacements,
    LocalPlacements,
    make_owner_label,
    read_local,
)

log = logging.getLogger(__name__)

_RETRY_S: Final = 2.0
_MAX_RETRY_S: Final = 30.0
#: Together, these stay within the deadline of Docker's call.
_ROUTER_LIMIT_S: Final = 3.0
_DOCKER_LIMIT_S: Final = 3.0
_UNKNOWN: Final = LocalPlacements("", HostPlacements(), (), is_informed=True, revision="")


class PlacementKeeper:
    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, only_networks: Sequence[str]
    ) -> None:
        self._docker = docker
        self._router = router
        self._only_networks = only_networks
        self._state = _UNKNOWN
        self._is_watching = False
        self._lacks_guards = False
        self._leaving: set[str] = set()
        self._wake = asyncio.Event()
        self._reconnect_now = asyncio.Event()

    # Starts

    async def admit(self, key: str, container_name: str) -> None:
        """Raise UsageError unless the container that is starting may join a network.

        key: that of an isolated network, otherwise empty. container_name: empty before Docker 29.
        """
        if not self._is_watching:  # the router may have just started
            await self._refresh()
        if not (names := _select(self._state.networks, key)):
            return
        await self._wait_for_hosts(names)
        has_old_copy = any(not names.isdisjoint(cut.networks) for cut in self._state.own.cut_offs)
        if self._docker.away_s() == 0:  # while Docker starts, it serves no API
            with suppress(DockerError, TimeoutError):
                async with asyncio.timeout(_DOCKER_LIMIT_S):
                    reason = await self._docker.call(_find_refusal, self._state, names, container_name)
                if reason:
                    raise UsageError(reason)
                return
        if has_old_copy:
            raise UsageError(f"{AWAITS_PLACEMENTS}, because another host has taken over a service")

    async def _wait_for_hosts(self, names: set[str]) -> None:
        """After a boot, a service with data should not start before this host has learned of any takeover.

        The start waits rather than fails, because nothing would repeat that of a new container.
        """
        placements = (each for each in self._state.own.placements if not names.isdisjoint(each.networks))
        has_data = any(service.data for placement in placements for service in placement.here.values())
        if has_data and not self._state.is_informed:
            with pausing_deadline(), suppress(RouterError, TimeoutError):
                async with asyncio.timeout(SYNC_TIMEOUT_S + 1):
                    while not self._state.is_informed:
                        self._set_state(await self._router.send(read_local(self._state.revision)))

    # Upkeep

    def check_again(self) -> None:
        """Call this when Docker or the router has returned."""
        self._wake.set()
        self._reconnect_now.set()

    def on_event(self, event: Event) -> None:
        own = self._state.own
        if own.cut_offs and event.action in ("create", "start", "connect"):
            self._wake.set()
        elif event.action == "destroy" and (self._lacks_guards or isinstance(event, NetworkEvent)):
            self._wake.set()

    async def watch(self) -> None:
        """Follow the router's placements, forever."""
        while True:
            self._reconnect_now.clear()
            try:
                while True:
                    revision = self._state.revision if self._is_watching else ""
                    self._set_state(await self._router.send(read_local(revision)))
                    self._is_watching = True
            except RouterError as error:
                log.debug("cannot read the placements yet: %s", error)
            finally:
                self._is_watching = False
            await wait_for_event(self._reconnect_now, _RETRY_S)

    async def run(self) -> None:
        """Cut off old copies and create missing guards after each change, forever."""
        backoff = Backoff(_RETRY_S, _MAX_RETRY_S)
        tasks = Tasks("cannot cut off a container")
        try:
            while True:
                self._wake.clear()
                if await self._enforce(tasks):
                    backoff.reset()
                    await self._wake.wait()
                else:
                    await wait_for_event(self._wake, backoff.take())
        finally:
            tasks.cancel()

    async def _enforce(self, tasks: Tasks) -> bool:
        """Returns False if it has to be repeated. One busy container does not delay the others."""
        if not any(self._state.own):
            return True
        await self._refresh()  # the event may be from `weave place --undo`
        own = self._state.own
        results = await asyncio.gather(
            *(self._cut_off(cut, tasks) for cut in own.cut_offs),
            *(self._docker.call(ensure_guards, each.project, each.source.guards) for each in own.placements),
            return_exceptions=True,
        )
        self._lacks_guards = False in results
        errors = [result for result in results if isinstance(result, BaseException)]
        for error in errors:
            if not isinstance(error, DockerError):
                raise error
            log.info("cannot enforce the placements yet: %s", error)
        return not errors

    async def _cut_off(self, cut: CutOff, tasks: Tasks) -> None:
        for row, names in await self._docker.call(_list_old_copies, cut, self._only_networks):
            if row["Id"] not in self._leaving:
                self._leaving.add(row["Id"])
                tasks.start(self._leave(row, names))

    async def _leave(self, row: ContainerRow, names: set[str]) -> None:
        try:
            await self._docker.call(leave_networks, row, names)
            log.warning("cut off container %s, because another host has taken it over", read_row_name(row))
        except DockerError as error:
            log.info("cannot cut off container %s yet: %s", read_row_name(row), error)
            await asyncio.sleep(_RETRY_S)
            self._wake.set()
        finally:
            self._leaving.discard(row["Id"])

    async def _refresh(self) -> None:
        """Without a router, the last state holds."""
        before = self._state
        with suppress(RouterError):
            state = await self._router.send(read_local(), timeout_s=_ROUTER_LIMIT_S)
            if self._state is before:  # otherwise the watch may have got a newer one
                self._set_state(state)

    def _set_state(self, state: LocalPlacements) -> None:
        if state.own != self._state.own:
            self._wake.set()
        self._state = state


def _select(names: Collection[str], key: str) -> set[str]:
    return {name for name in names if (key in list_keys([name]) if key else name == MESH_NETWORK)}


def _find_refusal(client: Docker, state: LocalPlacements, networks: set[str], name: str) -> str | None:
    """Return why the starting container is refused. If Docker has not named it, it is the busy one."""
    filters = {
        "status": (*STOPPED_STATUSES, "restarting"),
        "label": SERVICE_LABEL,
        **({"name": name} if name else {"network": sorted(networks)}),
    }
    rows = [row for row in list_container_rows(client, all=True, filters=filters) if _explain(row, state)]
    starting = (
        [row for row in rows if read_row_name(row) == name] if name else inspect_rows(client, rows).busy
    )
    return _explain(starting[0], state) if starting else None


def _explain(row: ContainerRow, state: LocalPlacements) -> str | None:
    """Return why a container of Compose must not start."""
    labels = read_labels(row)
    project, name = labels.get(PROJECT_LABEL, ""), labels.get(SERVICE_LABEL, "")
    subject = f"service {name} of project {project}"
    if any(_is_old_copy(row, cut) for cut in state.own.cut_offs):
        return f"another host has taken over {subject}: see 'weave status'"
    if labels.get(PLACEMENT_LABEL) not in (None, make_owner_label(project, state.peer)):
        return f"{subject} has the override of another host or project: run 'weave place' in its directory"
    placement = state.own.find(project)
    for service in placement.services if placement else ():
        if service.name == name and service.data and not service.is_here:
            return f"{subject} has its data on another host: see 'weave place'"
    return None


def _is_old_copy(row: ContainerRow, cut: CutOff) -> bool:
    labels = read_labels(row)
    return (labels.get(PROJECT_LABEL), labels.get(SERVICE_LABEL)) == (cut.project, cut.service) and (
        PLACEMENT_LABEL in labels or not read_networks(row).keys().isdisjoint(cut.networks)
    )


def _list_old_copies(
    client: Docker, cut: CutOff, only_networks: Sequence[str]
) -> list[tuple[ContainerRow, set[str]]]:
    """Return each with the networks that it has to leave."""
    copies = []
    labels = [f"{PROJECT_LABEL}={cut.project}", f"{SERVICE_LABEL}={cut.service}"]
    for row in list_container_rows(client, all=True, filters={"label": labels}):
        names = read_networks(row).keys() - {"none", "host"}
        if only_networks:
            names &= set(only_networks)
        if names and _is_old_copy(row, cut):
            copies.append((row, names))
    return copies
