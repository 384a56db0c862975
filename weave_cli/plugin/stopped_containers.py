"""Connects stopped containers to the new network after `docker network prune` has removed theirs."""

from __future__ import annotations

import logging

from weave_cli.containers.async_client import AsyncDockerClient
from weave_cli.containers.recovery import list_disconnected, reconnect
from weave_cli.errors import DockerProblem

log = logging.getLogger(__name__)


class StoppedContainers:
    """Those of this host. Tells once of each container that cannot be helped."""

    def __init__(self, docker: AsyncDockerClient) -> None:
        self._docker = docker
        self._told: set[str] = set()

    async def reconnect(self, network: str) -> None:
        """Connect them to the new network of that name. Raises DockerProblem."""
        for container in await self._docker.call(lambda client: list(list_disconnected(client, network))):
            if container.is_lost:
                self._warn_once(
                    container.id,
                    f"container {container.name} cannot start any more: it was created with the id of network"
                    f" {network}, which was removed. Create it again with --network={network}.",
                )
                continue
            try:
                await self._docker.call(reconnect, container, network)
                log.info(
                    "connected container %s to the new network %s; it was on a removed one",
                    container.name,
                    network,
                )
            except DockerProblem as problem:
                self._warn_once(
                    container.id,
                    f"{problem.message}. It starts without the network until you connect it:"
                    f" {container.describe_connecting(network)}",
                )

    def _warn_once(self, container_id: str, text: str) -> None:
        if container_id not in self._told:
            self._told.add(container_id)
            log.warning("%s", text)
