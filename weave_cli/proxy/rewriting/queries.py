"""The proxy's queries to Docker and the router, run in threads."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from http import HTTPStatus

from weave_cli.attach.dns import find_domain, get_dns_address
from weave_cli.base.errors import DockerError, HostError, RouterError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import docker_api
from weave_cli.engine.connection.errors import QueryError
from weave_cli.host.system.host_resolver import list_search_domains
from weave_cli.proxy.rewriting.creation import ImageFacts, Platform, Resolver, read_image
from weave_cli.proxy.rewriting.documents import Document, get_text
from weave_cli.proxy.rewriting.entrypoint import has_wrapper_in_row
from weave_cli.proxy.rewriting.proxied import ProxiedContainer, read_proxied

log = logging.getLogger(__name__)


class Queries:
    """The proxy's queries to Docker and the router.

    The Docker queries raise DockerError, and the `find` methods return None for a missing object.
    """

    def __init__(self, settings: Settings, *, outlasts_locks: bool = False) -> None:
        """outlasts_locks: wait for a busy container without a timeout, which would count as its failure."""
        self._outlasts_locks = outlasts_locks
        self._settings = settings

    async def find_image(self, name: str, platform: Platform | None = None) -> ImageFacts | None:
        """Inspect an image; None if it is not found.

        May return the image of another platform: Docker before 28.1 does so if it has both.
        """
        details = None
        if platform is not None:
            details = await self._inspect(partial(lookup.inspect_image, platform=platform.to_json()), name)
        if details is None:  # container creation may be less strict about variants
            details = await self._inspect(lookup.inspect_image, name)
        return None if details is None else read_image(details)

    async def find_container(self, name: str) -> Document | None:
        """The output of `docker inspect`."""
        inspect = lookup.inspect_when_unlocked if self._outlasts_locks else lookup.inspect_container
        return await self._inspect(inspect, name)

    async def find_proxied(self, name: str) -> ProxiedContainer | None:
        """The container with this name or ID, if it was created through the proxy."""
        details = await self.find_container(name)
        return None if details is None else read_proxied(details)

    async def list_proxied(self) -> list[str]:
        """The IDs of the running containers that were created through the proxy."""
        rows = await in_thread(partial(lookup.list_container_rows, self._settings), "docker")
        return [row["Id"] for row in rows if has_wrapper_in_row(dict(row))]

    async def stop(self, container_id: str) -> None:
        """Try to stop a container, which overrides its restart policy. Ignores the response."""

        def stop_now() -> None:
            with suppress(QueryError), docker_api(self._settings, f"stop container {container_id}") as api:
                api.stop(container_id, timeout=0)

        await in_thread(stop_now, "docker")

    async def find_driver(self, network: str) -> str | None:
        details = await self._inspect(lookup.inspect_network, network)
        return None if details is None else get_text(details, "Driver")

    async def find_resolver(self) -> Resolver | None:
        """Return the DNS settings for a new container.

        None if weaveDNS is disabled. Assumes the defaults if the router is unreachable.
        """
        try:
            return await in_thread(self._find_resolver, "router")
        except (RouterError, HostError) as error:
            log.warning("cannot configure weaveDNS for a container: %s", error)
            return None

    def _find_resolver(self) -> Resolver | None:
        domain = find_domain(self._settings)
        if domain is None:
            return None
        return Resolver(get_dns_address(self._settings), domain, tuple(list_search_domains()))

    async def _inspect(
        self, inspect: Callable[[Settings, str], Mapping[str, object] | None], name: str
    ) -> Document | None:
        try:
            details = await in_thread(partial(inspect, self._settings, name), "docker")
            return None if details is None else dict(details)
        except QueryError as error:
            if error.status < HTTPStatus.INTERNAL_SERVER_ERROR:
                return None  # for example an invalid name, which Docker reports to the client
            raise DockerError(error.message, hint="See the Docker daemon's log.") from error
