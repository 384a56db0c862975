"""Creates the Docker client and translates the SDK's errors.

Importing `docker` takes 0.2 s, so import this module only where it is needed.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

import docker
import requests
from docker.errors import APIError, DockerException, InvalidVersion

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import LOWEST_ENGINE, Settings, is_older
from weave_cli.engine.engine_http import advise, find_cause, first_line, unreachable
from weave_cli.engine.sdk import Client

#: Docker waits 15 s for each request to a plugin that is gone, and may make several per call.
_ANSWER_TIMEOUT_S: Final = 180

#: For modules that must not import the SDK.
Docker = docker.DockerClient


def open_docker(settings: Settings) -> Docker:
    """Raises DockerError if the engine is unreachable or too old."""
    where = settings.docker_place
    try:
        client = Client(settings, timeout_s=_ANSWER_TIMEOUT_S)
        version = str(client.version().get("Version", ""))
    except InvalidVersion as error:
        raise DockerError(
            f"Docker Engine at {where} is too old: {first_line(error)}",
            hint=_needs_newer(),
            code=Code.DOCKER_TOO_OLD,
        ) from error
    except (DockerException, requests.RequestException, ValueError) as error:
        # ValueError: invalid port in DOCKER_HOST
        raise unreachable(settings, error) from error
    check_engine_version(version)
    return client


def is_reachable(client: Docker) -> bool:
    """Does the engine respond?"""
    try:
        return bool(client.api.ping())
    except (DockerException, requests.RequestException):
        return False


def check_engine_version(version: str) -> None:
    """Raises DockerError for an unsupported engine; accepts versions that are not numbers."""
    if is_older(version, LOWEST_ENGINE):
        raise DockerError(
            f"Docker Engine {version} is too old", hint=_needs_newer(), code=Code.DOCKER_TOO_OLD
        )


def _needs_newer() -> str:
    return f"weave needs Docker Engine {LOWEST_ENGINE} or newer."


@contextmanager
def docker_errors(action: str) -> Iterator[None]:
    """Turn the SDK's errors into a DockerError: `cannot ACTION: Docker's message`."""
    try:
        yield
    except APIError as error:
        raise DockerError(f"cannot {action}: {error.explanation or first_line(error)}") from error
    except requests.Timeout as error:
        raise DockerError(
            f"cannot {action}: Docker did not answer within {_ANSWER_TIMEOUT_S} s",
            hint="Docker may be waiting for a missing network plugin: see the engine's log.",
        ) from error
    except (DockerException, requests.RequestException) as error:
        raise DockerError(f"cannot {action}: {find_cause(error)}", hint=advise(error)) from error


def list_container_rows(client: Docker, **query: Any) -> list[dict[str, Any]]:
    """Docker's rows for running containers; with all=True also for the others, with filters only for some."""
    with docker_errors("list containers"):
        rows: list[dict[str, Any]] = client.api.containers(**query)
    return rows


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineFacts:
    """Decides whether networks can span hosts, and with which plugin.

    A cluster store shares networks of plugins in containers, a swarm only those of managed plugins.
    """

    version: str
    has_cluster_store: bool
    is_in_swarm: bool
    maps_user_ids: bool
    """Whether it runs with userns-remap."""
    authorization_plugins: tuple[str, ...] = ()


def read_engine_facts(client: Docker) -> EngineFacts:
    with docker_errors("query the Docker engine"):
        info: dict[str, Any] = client.api.info()
    swarm = info.get("Swarm") or {}
    return EngineFacts(
        version=str(info.get("ServerVersion") or ""),
        has_cluster_store=bool(info.get("ClusterStore")),
        is_in_swarm=swarm.get("LocalNodeState") in ("active", "pending", "locked"),
        maps_user_ids="name=userns" in (info.get("SecurityOptions") or ()),
        authorization_plugins=tuple((info.get("Plugins") or {}).get("Authorization") or ()),
    )
