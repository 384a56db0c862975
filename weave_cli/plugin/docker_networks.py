"""Creates the default network in Docker, and reconnects the stopped containers of a recreated network.

Docker calls the plugin while it creates a network, so the plugin's sockets must already be listening.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.constants import MESH_DRIVER, MULTICAST_OPTION
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.daemon.supervision import PermanentError
from weave_cli.daemon.tasks import Tasks, in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.networks import ReservedNameError, create_network, remove_network
from weave_cli.engine.restarts.reconnection import list_disconnected, list_missed_networks, list_stranded
from weave_cli.engine.restarts.recreated_networks import Outcome, restore_containers
from weave_cli.router_api.aio import AsyncRouterClient

log = logging.getLogger(__name__)

_RETRY_S: Final = 1.0
_MAX_RETRY_S: Final = 10.0
_REFUSALS: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN)

#: By then Docker has finished any request that a killed predecessor of this process sent.
_RECHECK_S: Final = 30.0


class NetworkKeeper:
    """Base of the classes that create networks in Docker."""

    def __init__(self, docker: AsyncDockerClient, router: AsyncRouterClient) -> None:
        self._docker = docker
        self._router = router
        self._warned: set[str] = set()
        self._reconnecting = asyncio.Lock()
        self._late_reconnects = Tasks("cannot connect a container that was busy")
        #: Networks whose reconnect is about to be repeated. Each busy container asks for that once per read.
        self._due: set[str] = set()

    async def _reconnect(self, network: str) -> None:
        """Connect stopped containers whose network of that name was pruned. Raises DockerError."""
        async with self._reconnecting:
            self._due.discard(network)
            if network in await self._docker.call(list_missed_networks):
                await self._reconnect_responsive(network)

    async def _reconnect_responsive(self, network: str) -> None:
        def repeat() -> None:
            if network not in self._due:
                self._due.add(network)
                self._late_reconnects.start(self._reconnect(network))

        stranded = await self._docker.read_many(lambda client: list(list_stranded(client, network)), repeat)
        disconnected = await self._docker.read_many(
            lambda client: list(list_disconnected(client, network)), repeat
        )
        if not (disconnected or stranded):
            return
        actions = await self._docker.call(restore_containers, network, disconnected, stranded)
        while action := await in_thread(lambda: next(actions, None), "docker"):
            outcome, message = action
            if outcome is Outcome.FAILED:
                self._warn_once(message)
            else:
                log.log(logging.WARNING if outcome is Outcome.STARTED else logging.INFO, "%s", message)

    def _warn_once(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            log.warning("%s", text)


class DefaultNetwork(NetworkKeeper):
    """Creates the default network `weave`, and recreates it after `docker network prune`.

    After an explicit `docker network rm` it is not recreated until the plugin restarts.
    """

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, name: str, *, wants_multicast_route: bool
    ) -> None:
        super().__init__(docker, router)
        self._name = name
        self._options = {MULTICAST_OPTION: "true"} if wants_multicast_route else {}
        self._wake = asyncio.Event()
        self.check_again()

    def check_again(self) -> None:
        self._may_create = True
        self._wake.set()

    async def run(self) -> None:
        """Check the network after each `check_again`, forever."""
        asyncio.get_running_loop().call_later(_RECHECK_S, self._wake.set)  # only looks for duplicates
        while True:
            await self._wake.wait()
            self._wake.clear()
            may_create = self._may_create
            self._may_create = False
            try:
                await self._ensure(may_create=may_create)
            except Exception:
                self.check_again()  # unexpected error: this task is restarted
                raise

    async def _ensure(self, *, may_create: bool) -> None:
        backoff = Backoff(_RETRY_S, _MAX_RETRY_S)
        last_message = ""
        while True:
            try:
                await self._ensure_once(may_create=may_create)
                return
            except ReservedNameError as error:
                remedy = "choose another one with 'weave relaunch --mesh-network-name=NAME'"
                raise PermanentError(f"{error.message}; {remedy}") from error
            except (DockerError, RouterError) as error:
                if may_create and isinstance(error, QueryError) and error.status in _REFUSALS:
                    raise  # a task that keeps failing is reported, which ends the wait of a launch
                if error.message != last_message:
                    last_message = error.message
                    log.warning("cannot create network %s yet: %s", self._name, last_message)
            await asyncio.sleep(backoff.take())

    async def _ensure_once(self, *, may_create: bool) -> None:
        networks = await self._docker.call(list_driver_networks)
        if existing := [network for network in networks if network.name == self._name]:
            self._log_existing(existing[0].driver)
            await self._remove_duplicates([entry for entry in existing if entry.driver == MESH_DRIVER])
            await self._reconnect(self._name)
            return
        if not may_create:
            return
        subnet = await self._router.default_subnet()
        subnet6 = await self._router.find_subnet6()
        wanted = DockerNetwork(
            name=self._name,
            driver=MESH_DRIVER,
            subnet=str(subnet),
            subnet6=str(subnet6 or ""),
            options=self._options,
        )
        if await self._docker.call(create_network, wanted):
            log.info("created network %s with subnet %s", self._name, subnet)
            await self._reconnect(self._name)

    async def _remove_duplicates(self, networks: Sequence[DockerNetwork]) -> None:
        """Remove all but one of the networks that have the default network's name, but none of the user's.

        Killing the plugin while Docker creates the network leaves a second one.
        """
        remaining = len(networks)
        for network_id in [network.id for network in reversed(networks) if network.is_our_default]:
            if remaining == 1:
                return
            try:
                await self._docker.call(remove_network, network_id)
                log.warning("removed duplicate network %s (%s)", self._name, network_id[:12])
                remaining -= 1
            except DockerError as error:  # it has containers: remove the other one instead
                log.info("%s", error)

    def _log_existing(self, driver: str) -> None:
        if driver == MESH_DRIVER:
            log.info("network %s exists", self._name)
        else:
            log.error(
                "network %s exists, but its driver is %s, not %s: remove it, or choose another name with"
                " --mesh-network-name",
                self._name,
                driver,
                MESH_DRIVER,
            )
