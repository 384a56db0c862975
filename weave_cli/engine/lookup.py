"""Finds containers and images with the SDK. Commands that only query use `fast_lookup`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from docker.errors import ImageNotFound, NotFound

from weave_cli.engine.client import Docker, docker_errors, list_container_rows
from weave_cli.engine.facts import (
    OurContainer,
    RunningContainer,
    is_wrapper,
    no_such_container,
    read_our_container,
    read_running,
    require_running,
)


def find_our_container(client: Docker, name: str) -> OurContainer | None:
    return read_our_container(inspect_container(client, name))


def list_running(client: Docker) -> Iterator[RunningContainer]:
    """All running containers, newest first."""
    rows = list_container_rows(client)
    for row in rows:
        found = find_running(client, row["Id"])
        if found is not None:
            yield found


def list_ids(client: Docker) -> frozenset[str]:
    """Full ids of all containers, stopped ones included."""
    rows = list_container_rows(client, all=True)
    return frozenset(row["Id"] for row in rows)


def find_running(client: Docker, name_or_id: str) -> RunningContainer | None:
    """Find by name, id or the beginning of an id; None if unknown or stopped."""
    return read_running(inspect_container(client, name_or_id))


def get_running(client: Docker, name_or_id: str) -> RunningContainer:
    """Raises DockerError if the container is unknown, and NotRunning if it is stopped."""
    return require_running(inspect_container(client, name_or_id), name_or_id)


def get_container_id(client: Docker, name_or_id: str) -> str:
    """The full id, also of a stopped container. Raises DockerError if it is unknown."""
    facts = inspect_container(client, name_or_id)
    if facts is None:
        raise no_such_container(name_or_id)
    return str(facts["Id"])


def read_last_log_lines(client: Docker, container_id: str, *, count: int) -> Sequence[str]:
    """The last lines of a container's log, oldest first; empty if it is gone."""
    with docker_errors(f"read the log of container {container_id}"):
        try:
            text: bytes = client.api.logs(container_id, tail=count)
        except NotFound:
            return ()
    return text.decode("utf-8", "replace").splitlines()


def find_image_id(client: Docker, name: str) -> str | None:
    with docker_errors(f"inspect image {name}"):
        try:
            return str(client.images.get(name).id)
        except ImageNotFound:
            return None


def read_image_environment(client: Docker, name: str) -> tuple[str, ...]:
    """The image's variables, as `NAME=value`. Raises DockerError if there is no such image."""
    with docker_errors(f"inspect image {name}"):
        facts: dict[str, Any] = client.images.get(name).attrs
    return tuple((facts.get("Config") or {}).get("Env") or ())


def inspect_container(client: Docker, name_or_id: str) -> dict[str, Any] | None:
    """Docker's facts about a container; None if it is unknown."""
    if not name_or_id:
        return None
    with docker_errors(f"inspect container {name_or_id}"):
        try:
            facts: dict[str, Any] = client.api.inspect_container(name_or_id)
        except NotFound:
            return None
        return facts


def list_proxied(client: Docker) -> list[str]:
    """Names of the containers created through the Docker API proxy, sorted.

    Without a proxy, they start late and without their network.
    """
    rows = list_container_rows(client, all=True)
    return sorted(
        row["Names"][0].removeprefix("/")
        for row in rows
        if row.get("Names") and is_wrapper((row.get("Command") or "").partition(" ")[0])
    )
