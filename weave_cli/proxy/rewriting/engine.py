"""What the proxy asks Docker and the router about containers."""

from __future__ import annotations

import logging
from typing import Any, Final
from urllib.parse import quote

from weave_cli.attach.dns import get_dns_address
from weave_cli.base.errors import DockerError, HostError, RouterError
from weave_cli.base.names import DEFAULT_DOMAIN
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.engine_http import call
from weave_cli.proxy.rewriting import documents
from weave_cli.proxy.rewriting.creation import ImageFacts, Resolver, read_image
from weave_cli.proxy.rewriting.entrypoint import has_wrapper_in_row
from weave_cli.proxy.rewriting.platforms import Platform
from weave_cli.proxy.rewriting.proxied import ProxiedContainer, read_proxied
from weave_cli.router_api.sync import RouterClient, RouterUnreachable

log = logging.getLogger(__name__)

_OK: Final = 200
_SERVER_ERROR: Final = 500


class Engine:
    """Questions to Docker and the router."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    async def find_image(self, name: str, platform: Platform | None = None) -> ImageFacts | None:
        """None if there is no such image. Raises DockerError.

        May return that of another platform, as Docker before 28.1 does if it has both.
        """
        path = f"/images/{quote(name, safe=':@/')}/json"
        facts = None
        if platform is not None:
            facts = await self._ask(f"{path}?platform={quote(platform.to_json())}")
        if facts is None:  # creating a container may be less strict about variants
            facts = await self._ask(path)
        return None if facts is None else read_image(facts)

    async def find_container(self, name: str) -> dict[str, Any] | None:
        """What `docker inspect` tells; None if there is no such container. Raises DockerError."""
        facts: dict[str, Any] | None = await self._ask(f"/containers/{quote(name, safe='')}/json")
        return facts

    async def find_proxied(self, name: str) -> ProxiedContainer | None:
        """The container of that name or id, if it was created through the proxy. Raises DockerError."""
        facts = await self.find_container(name)
        return None if facts is None else read_proxied(facts)

    async def list_proxied(self) -> list[str]:
        """Ids of all such containers that run. Raises DockerError."""
        rows = await self._ask("/containers/json", fails_from=_OK + 1)
        return [row["Id"] for row in rows if has_wrapper_in_row(row)]

    async def stop(self, container_id: str) -> None:
        """End it for good, whatever its restart policy. Raises DockerError."""
        await self._ask(f"/containers/{container_id}/stop?t=0", "POST")

    async def find_driver(self, network: str) -> str | None:
        """None if there is no such network. Raises DockerError."""
        facts = await self._ask(f"/networks/{quote(network, safe='')}")
        return None if facts is None else documents.get_text(facts, "Driver")

    async def find_resolver(self) -> Resolver | None:
        """None if weaveDNS is off. If the router does not answer, assumes its defaults."""
        return await in_thread(self._find_resolver, "router")

    def _find_resolver(self) -> Resolver | None:
        try:
            domain = RouterClient(self._settings.http_address).find_domain()
        except RouterUnreachable:
            domain = DEFAULT_DOMAIN
        except RouterError as error:
            log.warning("cannot ask for the domain: %s", error)
            return None
        if domain is None:
            return None
        try:
            return Resolver(address=get_dns_address(self._settings), domain=domain)
        except HostError as error:
            log.warning("no weaveDNS for a container: %s", error)
            return None

    async def _ask(self, path: str, method: str = "GET", *, fails_from: int = _SERVER_ERROR) -> Any:
        """None if it does not exist; raises DockerError for a status of `fails_from` or more."""
        status, answer = await in_thread(lambda: call(self._settings, method, path), "docker")
        if status >= fails_from:
            raise DockerError(
                f"Docker cannot tell of {path}: {answer['message']}", hint="See the log of Docker's daemon."
            )
        return answer if status == _OK else None
