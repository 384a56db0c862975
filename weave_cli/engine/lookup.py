"""Read-only Docker queries for containers, images, networks and the managed plugin.

Each function takes either a client or the settings; none imports the SDK. All functions raise DockerError.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from weave_cli.base.errors import DockerError
from weave_cli.base.names import SWARM_DRIVER
from weave_cli.base.settings import Settings
from weave_cli.engine.engine_http import call
from weave_cli.engine.facts import (
    OurContainer,
    RunningContainer,
    is_wrapper,
    no_such_container,
    read_our_container,
    read_running,
    require_running,
)
from weave_cli.engine.managed_spec import ManagedPlugin, read_managed

if TYPE_CHECKING:
    from weave_cli.engine.client import Docker


class QueryError(DockerError):
    """Docker responded to a query with an error status."""

    def __init__(self, action: str, status: int, reason: str) -> None:
        super().__init__(f"cannot {action}: {reason}")
        self.status = status
        self.reason = reason


def _get(docker: Docker | Settings, path: str, action: str) -> Any:
    """GET a JSON document. `action` completes the error message "cannot ..."."""
    status, body = call(docker, "GET", path) if isinstance(docker, Settings) else docker.query(path, action)
    if status != HTTPStatus.OK:
        raise QueryError(action, status, str(body.get("message", status)))
    return body


def _inspect(docker: Docker | Settings, path: str, action: str) -> dict[str, Any] | None:
    """GET an object; None if it does not exist."""
    try:
        details: dict[str, Any] = _get(docker, path, action)
    except QueryError as error:
        if error.status == HTTPStatus.NOT_FOUND:
            return None
        raise
    return details


def inspect_container(docker: Docker | Settings, name_or_id: str) -> dict[str, Any] | None:
    """Inspect a container by name, ID or ID prefix; None if it does not exist."""
    if not name_or_id:
        return None  # Docker would list all containers
    path = f"/containers/{quote(name_or_id, safe='')}/json"
    return _inspect(docker, path, f"inspect container {name_or_id}")


def list_container_rows(
    docker: Docker | Settings,
    *,
    all: bool = False,  # noqa: A002 - named as in Docker's API
    filters: Mapping[str, str | Sequence[str]] | None = None,
) -> list[dict[str, Any]]:
    """The rows of `docker ps`, newest first. `all` includes stopped containers."""
    query = {"all": "1"} if all else {}
    if filters:
        lists = {key: [value] if isinstance(value, str) else list(value) for key, value in filters.items()}
        query["filters"] = json.dumps(lists)
    return list(_get(docker, f"/containers/json?{urlencode(query)}".rstrip("?"), "list containers"))


def find_our_container(docker: Docker | Settings, name: str) -> OurContainer | None:
    return read_our_container(inspect_container(docker, name))


def find_running(docker: Docker | Settings, name_or_id: str) -> RunningContainer | None:
    """None if the container does not exist or is stopped."""
    return read_running(inspect_container(docker, name_or_id))


def get_running(docker: Docker | Settings, name_or_id: str) -> RunningContainer:
    """Raises DockerError if the container does not exist, and NotRunningError if it is stopped."""
    return require_running(inspect_container(docker, name_or_id), name_or_id)


def list_running(docker: Docker | Settings) -> Iterator[RunningContainer]:
    """All running containers, newest first."""
    for row in list_container_rows(docker):
        container = find_running(docker, row["Id"])
        if container is not None:
            yield container


def list_ids(docker: Docker | Settings) -> frozenset[str]:
    """The full IDs of all containers, including stopped ones."""
    return frozenset(row["Id"] for row in list_container_rows(docker, all=True))


def get_container_id(docker: Docker | Settings, name_or_id: str) -> str:
    """The full ID of a running or stopped container. Raises DockerError if it does not exist."""
    details = inspect_container(docker, name_or_id)
    if details is None:
        raise no_such_container(name_or_id)
    return str(details["Id"])


def list_proxied(docker: Docker | Settings) -> list[str]:
    """The sorted names of the containers that were created through the Docker API proxy.

    If no proxy is running, these start late and without their network.
    """
    return sorted(
        row["Names"][0].removeprefix("/")
        for row in list_container_rows(docker, all=True)
        if row.get("Names") and is_wrapper((row.get("Command") or "").partition(" ")[0])
    )


def read_last_log_lines(client: Docker, container_id: str, *, count: int) -> Sequence[str]:
    """The last lines of a container's log, oldest first; empty if the container does not exist."""
    return client.read_log(container_id, tail=count).decode("utf-8", "replace").splitlines()


def inspect_image(docker: Docker | Settings, name: str, *, platform: str = "") -> dict[str, Any] | None:
    """None if the image does not exist. `platform`, in JSON, selects from a multi-platform image."""
    query = f"?platform={quote(platform)}" if platform else ""
    return _inspect(docker, f"/images/{quote(name, safe=':@/')}/json{query}", f"inspect image {name}")


def has_image(docker: Docker | Settings, name: str) -> bool:
    return inspect_image(docker, name) is not None


def find_image_id(docker: Docker | Settings, name: str) -> str | None:
    details = inspect_image(docker, name)
    return None if details is None else str(details["Id"])


def read_image_environment(docker: Docker | Settings, name: str) -> tuple[str, ...]:
    """The image's environment, as `NAME=value`. Raises DockerError if the image does not exist."""
    details = inspect_image(docker, name)
    if details is None:
        raise DockerError(f"cannot inspect image {name}: No such image: {name}")
    return tuple((details.get("Config") or {}).get("Env") or ())


def list_network_rows(docker: Docker | Settings) -> list[dict[str, Any]]:
    """The rows of `docker network ls`. Docker does not call the plugin for this."""
    return list(_get(docker, "/networks", "list networks"))


def inspect_network(docker: Docker | Settings, name_or_id: str) -> dict[str, Any] | None:
    """A network with its endpoints; None if it does not exist. Raises QueryError if the name is ambiguous."""
    return _inspect(docker, f"/networks/{quote(name_or_id, safe='')}", f"inspect network {name_or_id}")


def find_managed(docker: Docker | Settings) -> ManagedPlugin | None:
    """The managed plugin with weave's name, whether or not weave created it."""
    path = f"/plugins/{quote(SWARM_DRIVER, safe=':')}/json"
    details = _inspect(docker, path, f"inspect plugin {SWARM_DRIVER}")
    return None if details is None else read_managed(details)
