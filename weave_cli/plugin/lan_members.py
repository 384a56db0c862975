"""Finds out whether a joining container is also on a LAN, which then keeps its multicast and broadcasts.

Docker's call does not name the container, so its API is asked. While Docker starts, it connects containers
but does not serve its API. For that case, the journal lists the networks that have such a container.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, StoreError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.engine.lan_networks import map_multicast_lan_members
from weave_cli.engine.lookup import map_network_members
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

_JOURNAL_KEY: Final = "networks with LAN members"
_LIMIT_S: Final = 3.0
#: The limit while Docker may be starting, and the pause after it has passed, so that few starts wait for it.
_STARTUP_LIMIT_S: Final = 1.0
_STARTUP_PAUSE_S: Final = 3.0
#: Delay after an event, so that a burst takes one check.
_DEBOUNCE_S: Final = 2.0


class _Observation(NamedTuple):
    container: str | None
    """The name of the joining container, if it is on a LAN."""
    networks: set[str]
    """The IDs of all networks with containers that are on a LAN."""


class LanMembers:
    def __init__(self, docker: AsyncDockerClient, journal: Journal) -> None:
        self._docker = docker
        self._journal = journal
        self._networks = set((journal.find_fact(_JOURNAL_KEY) or "").split())
        #: The networks that a container on a LAN has joined since the plugin's start.
        self._joined: set[str] = set()
        self._paused_until = float("-inf")
        self._wake = asyncio.Event()

    def check_again(self) -> None:
        if self._networks:
            self._wake.set()

    def on_event(self, event: Event) -> None:
        if event.action in ("destroy", "disconnect"):
            self.check_again()
        elif isinstance(event, NetworkEvent) and event.network_id in self._joined:
            # Until Docker has connected a container, its list lacks the network, and a check may drop it.
            self._wake.set()

    async def run(self) -> None:
        """Compare the recorded networks with Docker's containers after each change, forever."""
        while True:
            await self._wake.wait()
            await asyncio.sleep(_DEBOUNCE_S)
            self._wake.clear()
            known = self._networks  # Docker's response may be too old for a network that is added meanwhile
            with suppress(DockerError):  # Docker's return wakes this task
                members = await self._docker.call(map_multicast_lan_members)
                self._save((self._networks - known) | _list_networks(members))

    async def may_include(self, network_id: str, endpoint_id: str) -> bool:
        """Whether the endpoint's container is on a LAN; without Docker, whether any of its network was."""
        observation = await self._ask_docker(network_id, endpoint_id)
        if observation is None:
            if network_id in self._networks:
                log.info("endpoint %.12s gets no multicast route: its container may be on a LAN", endpoint_id)
            return network_id in self._networks
        self._save(observation.networks)
        if observation.container:
            log.info("container %s gets no multicast route: it is also on a LAN", observation.container)
            self._joined.add(network_id)
        return observation.container is not None

    async def _ask_docker(self, network_id: str, endpoint_id: str) -> _Observation | None:
        is_away = self._docker.away_s() > 0
        if is_away and read_steady() < self._paused_until:
            return None
        try:
            async with asyncio.timeout(_STARTUP_LIMIT_S if is_away else _LIMIT_S):
                return await self._docker.call(_observe, network_id, endpoint_id)
        except (DockerError, TimeoutError):
            self._paused_until = read_steady() + _STARTUP_PAUSE_S
            return None

    def _save(self, networks: set[str]) -> None:
        if networks != self._networks:
            self._networks = networks
            try:
                self._journal.save_fact(_JOURNAL_KEY, " ".join(sorted(networks)))
            except StoreError as error:
                log.error("%s", error)


def _list_networks(members: dict[str, set[str]]) -> set[str]:
    return {network for joined in members.values() for network in joined}


def _observe(docker: Docker, network_id: str, endpoint_id: str) -> _Observation:
    members = map_multicast_lan_members(docker)
    networks = _list_networks(members)
    if members:
        endpoints = map_network_members(docker, network_id)
        for endpoint in endpoints.values():
            if endpoint.get("EndpointID") == endpoint_id and endpoint.get("Name") in members:
                return _Observation(endpoint["Name"], networks | {network_id})
    return _Observation(None, networks)
