"""What the proxy asks Docker and the router about a new container."""

from __future__ import annotations

import logging
from typing import Any, Final
from urllib.parse import quote

from weave_cli.api.sync import RouterClient, RouterUnreachable
from weave_cli.containers.engine_http import call
from weave_cli.daemons.threads import in_thread
from weave_cli.errors import DockerProblem, HostProblem, RouterProblem
from weave_cli.names import DEFAULT_DOMAIN
from weave_cli.operations.dns import get_dns_address
from weave_cli.proxy.rewriting import documents
from weave_cli.proxy.rewriting.attaching import message_of
from weave_cli.proxy.rewriting.creation import ImageFacts, Resolver, read_image
from weave_cli.proxy.rewriting.platforms import Platform
from weave_cli.settings import Settings

log = logging.getLogger(__name__)

_OK: Final = 200
_SERVER_ERROR: Final = 500


class Engine:
    """Questions to Docker and the router."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    async def find_image(self, name: str, platform: Platform | None = None) -> ImageFacts | None:
        """None if there is no such image. Raises DockerProblem.

        May return that of another platform, as Docker before 28.1 does if it has both.
        """
        path = f"/images/{quote(name, safe=':@/')}/json"
        facts = None
        if platform is not None:
            facts = await self._find(f"{path}?platform={quote(platform.to_json())}")
        if facts is None:  # creating a container may be less strict about variants
            facts = await self._find(path)
        return None if facts is None else read_image(facts)

    async def find_container(self, name: str) -> dict[str, Any] | None:
        """What `docker inspect` tells; None if there is no such container. Raises DockerProblem."""
        return await self._find(f"/containers/{quote(name, safe='')}/json")

    async def find_driver(self, network: str) -> str | None:
        """None if there is no such network. Raises DockerProblem."""
        facts = await self._find(f"/networks/{quote(network, safe='')}")
        return None if facts is None else documents.get_text(facts, "Driver")

    async def find_resolver(self) -> Resolver | None:
        """None if weaveDNS is off. If the router does not answer, assumes its defaults."""
        return await in_thread(self._find_resolver, "router")

    def _find_resolver(self) -> Resolver | None:
        try:
            domain = RouterClient(self._settings.http_address).find_domain()
        except RouterUnreachable:
            domain = DEFAULT_DOMAIN
        except RouterProblem as problem:
            log.warning("cannot ask for the domain: %s", problem)
            return None
        if domain is None:
            return None
        try:
            return Resolver(address=get_dns_address(self._settings), domain=domain)
        except HostProblem as problem:
            log.warning("no weaveDNS for a container: %s", problem)
            return None

    async def _find(self, path: str) -> dict[str, Any] | None:
        """None if it does not exist; raises DockerProblem if Docker fails."""
        status, answer = await in_thread(lambda: call(self._settings, "GET", path), "docker")
        if status >= _SERVER_ERROR:
            raise DockerProblem(
                f"Docker cannot tell of {path}: {message_of(answer)}", hint="See the log of Docker's daemon."
            )
        return answer if status == _OK else None
