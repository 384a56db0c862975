"""Read-only Docker queries for containers, images, networks and the managed plugin.

Each function takes either a client or the settings, and raises DockerError.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from functools import lru_cache, partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast
from urllib.parse import quote

from docker import APIClient
from docker.errors import NotFound, NullResource

from weave_cli.base.busy_containers import note_busy
from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.client import Docker, DockerSnapshot, docker_api, read_once
from weave_cli.engine.connection.errors import QueryError, UnexpectedResponseError
from weave_cli.engine.connection.sdk import send_request
from weave_cli.engine.container_values import (
    SHORT_ID_LENGTH,
    STOPPED_STATUSES,
    OurContainer,
    RunningContainer,
    is_wrapper,
    no_such_container,
    read_our_container,
    read_row_name,
    read_running,
    require_running,
)
from weave_cli.engine.inspections import BUSY_AFTER_S, inspect_each
from weave_cli.engine.managed_spec import ManagedPlugin, read_managed
from weave_cli.engine.network_pools import clean_pools

if TYPE_CHECKING:
    from weave_cli.engine.api_types import (
        ContainerDetails,
        ContainerRow,
        NetworkDetails,
        NetworkMember,
        NetworkRow,
    )

log = logging.getLogger(__name__)

_UNUSED_ID: Final = "0" * 64


class Inspected(NamedTuple):
    """The result of `inspect_rows`."""

    details: list[ContainerDetails]
    busy: list[ContainerRow]
    """The rows of the containers that did not respond. They still exist."""

    @property
    def running(self) -> list[RunningContainer]:
        return list(filter(None, map(read_running, self.details)))


def _inspect(
    docker: Docker | Settings, what: str, read: Callable[[APIClient], object], variant: str = ""
) -> dict[str, Any] | None:
    """Return the object that `read` inspects; None if it does not exist, or if its name is empty."""

    def query() -> dict[str, Any] | None:
        with docker_api(docker, f"inspect {what}") as api, suppress(NotFound, NullResource):
            if not isinstance(details := read(api), dict):
                raise UnexpectedResponseError(json.dumps(details))
            return details
        return None

    return read_once(docker, what + variant, query)


def _list(
    docker: Docker | Settings, what: str, read: Callable[[APIClient], object], variant: str = ""
) -> list[Any]:
    """Return the rows that `read` lists. `variant` tells a snapshot's queries for the same `what` apart."""
    with docker_api(docker, f"list {what}") as api:
        if not isinstance(rows := read_once(docker, what + variant, partial(read, api)), list):
            raise UnexpectedResponseError(json.dumps(rows))
        return list(rows)


def _inspect_container(
    docker: Docker | Settings, name: str, read: Callable[[APIClient], object]
) -> ContainerDetails | None:
    return cast("ContainerDetails | None", _inspect(docker, f"container {name}", read))


def inspect_container(docker: Docker | Settings, name_or_id: str) -> ContainerDetails | None:
    """Inspect a container by name, ID or ID prefix; None if it does not exist."""
    return _inspect_container(docker, name_or_id, lambda api: api.inspect_container(name_or_id))


def inspect_when_unlocked(docker: Docker | Settings, container_id: str) -> ContainerDetails | None:
    """Inspect a container without a timeout. A repeated request would wait in Docker next to the first."""

    def read(api: APIClient) -> object:
        unlimited = copy(api)
        unlimited.timeout = cast(int, None)
        return unlimited.inspect_container(container_id)

    return _inspect_container(docker, container_id, read)


def inspect_rows(
    docker: Docker | Settings, rows: Iterable[ContainerRow], *, limit_s: float = BUSY_AFTER_S
) -> Inspected:
    """Inspect the containers in these rows of `docker ps`, and pass the busy ones to `note_busy`."""
    by_id = {row["Id"]: row for row in rows}
    if isinstance(docker, DockerSnapshot):
        results = _inspect_into(docker, by_id, limit_s)
    else:
        results = _inspect_responsive(docker, by_id, limit_s)
    busy = [row for key, row in by_id.items() if key not in results]
    for row in busy:
        note_busy(row["Id"], read_row_name(row) or row["Id"][:12])
    return Inspected(list(filter(None, results.values())), busy)


def _inspect_responsive(
    docker: Docker | Settings, ids: Iterable[str], limit_s: float
) -> dict[str, ContainerDetails | None]:
    probe = partial(inspect_container, docker, _UNUSED_ID)
    return inspect_each(partial(inspect_listed, docker), ids, probe, limit_s)


def _inspect_into(
    snapshot: DockerSnapshot, ids: Iterable[str], limit_s: float
) -> dict[str, ContainerDetails | None]:
    """Add the containers that the snapshot lacks. It waits only once for one that is busy."""
    keys = {each: f"container {each}" for each in ids if each not in snapshot.busy}
    if new := [each for each, key in keys.items() if key not in snapshot.results]:
        results = _inspect_responsive(snapshot.live, new, limit_s)
        snapshot.results |= {keys[each]: details for each, details in results.items()}
        snapshot.busy |= set(new) - results.keys()
    return {each: snapshot.results[key] for each, key in keys.items() if each not in snapshot.busy}


def inspect_listed(docker: Docker | Settings, container_id: str) -> ContainerDetails | None:
    """Inspect one of many containers; None if it is gone, or so damaged that Docker cannot inspect it.

    Such a container must not stop the work on the others. Errors that concern them all are still raised.
    """
    try:
        return inspect_when_unlocked(docker, container_id)
    except QueryError as error:
        if error.status != HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        _warn_once(f"skipping container {container_id[:12]}, which Docker cannot inspect: {error.reason}")
        return None


@lru_cache
def _warn_once(text: str) -> None:
    log.warning("%s", text)


def list_container_rows(
    docker: Docker | Settings,
    *,
    all: bool = False,  # noqa: A002 - named as in Docker's API
    filters: Mapping[str, str | Sequence[str]] | None = None,
) -> list[ContainerRow]:
    """Return the rows of `docker ps`, newest first. `all` includes stopped containers."""
    lists = _to_lists(filters or {})
    if isinstance(docker, DockerSnapshot) and not (all or lists):  # so that the two lists agree
        rows = list_container_rows(docker, all=True)
        return [row for row in rows if row["State"] not in (*STOPPED_STATUSES, "removing")]
    return _list(docker, "containers", lambda api: api.containers(all=all, filters=lists), f" {all} {lists}")


def find_container_row(docker: Docker | Settings, name: str) -> ContainerRow | None:
    """Return the row of the container with this name or ID, running or not.

    Unlike `inspect`, this does not take a name such as `db` for the start of an ID.
    """
    rows = list_container_rows(docker, all=True, filters={"name": name})  # also matches parts of names
    rows = [row for row in rows if read_row_name(row) == name]
    if not rows and len(name) >= SHORT_ID_LENGTH:
        rows = list_container_rows(docker, all=True, filters={"id": name})
        rows = [row for row in rows if row["Id"].startswith(name)]
    return next(iter(rows), None)


def list_newest_rows(
    docker: Docker | Settings, /, count: int, **filters: str | Sequence[str]
) -> list[ContainerRow]:
    """Return the rows of `docker ps --last COUNT`, which include stopped containers."""
    lists = _to_lists(filters)
    variant = f" {count} {lists}"
    return _list(
        docker, "containers", lambda api: api.containers(all=True, limit=count, filters=lists), variant
    )


def _to_lists(filters: Mapping[str, str | Sequence[str]]) -> dict[str, Any]:
    return {key: [value] if isinstance(value, str) else list(value) for key, value in filters.items()}


def find_our_container(docker: Docker | Settings, name: str) -> OurContainer | None:
    return read_our_container(inspect_container(docker, name))


def find_running(docker: Docker | Settings, name_or_id: str) -> RunningContainer | None:
    """Return a running container; None if it does not exist or is stopped."""
    return read_running(inspect_container(docker, name_or_id))


def get_running(docker: Docker | Settings, name_or_id: str) -> RunningContainer:
    """Return a running container. Raises NotRunningError if it is stopped, DockerError if it is missing."""
    return require_running(inspect_container(docker, name_or_id), name_or_id)


def refresh_running(docker: Docker | Settings, container: RunningContainer) -> RunningContainer:
    """Like `get_running`, but return the container as it was if it is busy. For callers that hold a lock."""
    row = cast("ContainerRow", {"Id": container.id, "Names": [f"/{container.name}"]})  # no other key is read
    inspected = inspect_rows(docker, [row])
    return container if inspected.busy else require_running(next(iter(inspected.details), None), container.id)


def list_running(docker: Docker | Settings) -> list[RunningContainer]:
    """Return the running containers that are neither busy nor damaged, newest first."""
    return inspect_rows(docker, list_container_rows(docker)).running


def list_ids(docker: Docker | Settings) -> frozenset[str]:
    """Return the full IDs of all containers, including stopped ones."""
    return frozenset(row["Id"] for row in list_container_rows(docker, all=True))


def get_container_id(docker: Docker | Settings, name_or_id: str) -> str:
    """Return the full ID of a running or stopped container. Raises DockerError if it does not exist."""
    details = inspect_container(docker, name_or_id)
    if details is None:
        raise no_such_container(name_or_id)
    return str(details["Id"])


def list_proxied(docker: Docker | Settings) -> list[str]:
    """Return the sorted names of the containers that were created through the Docker API proxy.

    If no proxy is running, these start late and without their network.
    """
    return sorted(
        row["Names"][0].removeprefix("/")
        for row in list_container_rows(docker, all=True)
        if row.get("Names") and is_wrapper((row.get("Command") or "").partition(" ")[0])
    )


def read_last_log_lines(client: Docker, container_id: str, *, count: int) -> Sequence[str]:
    """Return the last lines of a container's log, oldest first; empty if the container does not exist."""
    return client.read_log(container_id, tail=count).decode("utf-8", "replace").splitlines()


def inspect_image(docker: Docker | Settings, name: str, *, platform: str = "") -> dict[str, Any] | None:
    """Inspect an image; None if it does not exist. `platform`, in JSON, selects one of its platforms."""
    if not platform:
        return _inspect(docker, f"image {name}", lambda api: api.inspect_image(name))
    path = f"/images/{quote(name, safe=':@/')}/json?platform={quote(platform)}"
    return _inspect(docker, f"image {name}", lambda api: send_request(api, "GET", path).json(), platform)


def has_image(docker: Docker | Settings, name: str) -> bool:
    return inspect_image(docker, name) is not None


def find_image_id(docker: Docker | Settings, name: str) -> str | None:
    details = inspect_image(docker, name)
    return None if details is None else str(details["Id"])


def read_image_environment(docker: Docker | Settings, name: str) -> tuple[str, ...]:
    """Return the image's environment, as `NAME=value`. Raises DockerError if the image does not exist."""
    details = inspect_image(docker, name)
    if details is None:
        raise DockerError(f"cannot inspect image {name}: No such image: {name}")
    return tuple((details.get("Config") or {}).get("Env") or ())


def list_network_rows(docker: Docker | Settings) -> list[NetworkRow]:
    """Return the rows of `docker network ls`. Docker does not call the plugin for this."""
    rows = _list(docker, "networks", lambda api: api.networks())
    return cast("list[NetworkRow]", list(map(clean_pools, rows)))


def inspect_network(docker: Docker | Settings, name_or_id: str) -> NetworkDetails | None:
    """Inspect a network; None if it does not exist. Raises QueryError if the name is ambiguous."""
    details = _inspect(docker, f"network {name_or_id}", lambda api: api.inspect_network(name_or_id))
    return cast("NetworkDetails | None", details and clean_pools(details))


def map_network_members(docker: Docker | Settings, name_or_id: str) -> Mapping[str, NetworkMember]:
    """Return the endpoints of a network, usually by container ID; none if it does not exist."""
    network = inspect_network(docker, name_or_id)
    return (network.get("Containers") or {}) if network else {}


def find_managed(docker: Docker | Settings) -> ManagedPlugin | None:
    """Return the managed plugin with weave's name, whether or not weave created it."""
    details = _inspect(docker, f"plugin {SWARM_DRIVER}", lambda api: api.inspect_plugin(SWARM_DRIVER))
    return None if details is None else read_managed(details)
