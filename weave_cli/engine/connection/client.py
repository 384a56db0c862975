"""Opens the Docker client, checks the engine's version, and translates the SDK's errors."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from http import HTTPStatus
from threading import RLock
from typing import Any, Final, TypeVar, cast

import requests
from docker import APIClient
from docker.errors import APIError, DockerException, NotFound

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import MIN_ENGINE_VERSION, Settings, is_older
from weave_cli.engine.connection.api_version import choose_version
from weave_cli.engine.connection.errors import (
    QueryError,
    UnexpectedResponseError,
    connection_hint,
    root_cause,
    unreachable,
)
from weave_cli.engine.connection.http_session import unwrap_error
from weave_cli.engine.connection.sdk import get_sdk, send_request
from weave_cli.engine.connection.support import PODMAN, UnsupportedEngineError

#: Docker waits 15 s for each request to a missing plugin, and may make several per call.
_RESPONSE_TIMEOUT_S: Final = 180
#: Docker takes this long for a query that involves a dead plugin.
_QUERY_TIMEOUT_S: Final = 60.0
#: The oldest that the SDK supports.
_MIN_API_VERSION: Final = "1.24"
_TOO_OLD_HINT: Final = f"weave needs Docker Engine {MIN_ENGINE_VERSION} or newer."

_T = TypeVar("_T")


class Docker:
    """An engine with a negotiated API version, as returned by `open_docker`.

    `api` and `images` are the SDK's; use them inside `docker_errors`.
    """

    def __init__(self, settings: Settings, api_version: str) -> None:
        self.settings = replace(settings, api_version=api_version)
        self.api_version = api_version
        sdk = get_sdk(self.settings, _RESPONSE_TIMEOUT_S)
        self.api = sdk.api
        self.images = sdk.images

    @cached_property
    def facts(self) -> EngineFacts:
        """The engine's settings, read once: Docker runs two programs for each query.

        Use `read_engine_facts` in daemons, and for swarm membership, which changes while the engine runs.
        """
        return read_engine_facts(self)

    def close(self) -> None:
        self.api.close()

    def version(self) -> dict[str, Any]:
        with docker_errors("query the Docker engine"):
            return dict(read_once(self, "version", self.api.version))

    def read_log(self, container_id: str, *, tail: int) -> bytes:
        """Return the end of a container's log; empty if the container does not exist."""
        with docker_errors(f"read the log of container {container_id}"), suppress(NotFound):
            return bytes(self.api.logs(container_id, tail=tail))
        return b""


class DockerSnapshot(Docker):
    """A client whose queries each reach Docker once, for a command that only examines the host.

    The functions of engine/lookup.py and `read_info` keep returning their first result.
    """

    def __init__(self, live: Docker) -> None:
        self.live = live
        self.settings = live.settings
        self.api_version = live.api_version
        self.api = live.api
        self.images = live.images
        self.results: dict[str, Any] = {}
        #: The IDs of the containers that were locked.
        self.busy: set[str] = set()
        self.lock = RLock()


def read_once(docker: Docker | Settings, key: str, query: Callable[[], _T]) -> _T:
    """Return the result of the query, or the one that a snapshot has for this key. Errors are not kept."""
    if not isinstance(docker, DockerSnapshot):
        return query()
    with docker.lock:
        if key not in docker.results:
            docker.results[key] = query()
        return cast(_T, docker.results[key])


def get_live(client: Docker) -> Docker:
    """Return a client that sees changes, for confirming what a snapshot has shown."""
    return client.live if isinstance(client, DockerSnapshot) else client


def open_docker(settings: Settings) -> Docker:
    """Negotiate the API version. Raises DockerError if the engine is unreachable or unsupported."""
    try:
        with docker_api(settings, "read Docker's version", timeout_s=_RESPONSE_TIMEOUT_S) as api:
            version, newest_api_version = _read_versions(api)
    except QueryError as error:
        raise unreachable(settings, ValueError(error.reason)) from error
    api_version = choose_version(settings, newest_api_version)
    if not api_version:
        raise unreachable(settings, ValueError("the response has no API version"))
    if is_older(api_version, _MIN_API_VERSION):
        raise DockerError(
            f"Docker Engine at {settings.docker_url} is too old:"
            f" its API version {api_version} is no longer supported",
            hint=_TOO_OLD_HINT,
            code=Code.DOCKER_TOO_OLD,
        )
    check_engine_version(version)
    client = Docker(settings, api_version)
    if settings.api_version or api_version == newest_api_version or not _is_version_refused(client):
        return client
    # The refusal should have named the oldest version that the engine accepts.
    oldest = choose_version(settings, newest_api_version)
    return Docker(settings, newest_api_version if oldest == api_version else oldest)


def _is_version_refused(client: Docker) -> bool:
    """Whether the engine refuses the client's API version. Raises DockerError."""
    # With settings, an engine that has just stopped is reported as unreachable, so that callers wait for it.
    with docker_api(client.settings, "read Docker's version", timeout_s=_RESPONSE_TIMEOUT_S) as api:
        try:
            with suppress(UnexpectedResponseError):
                send_request(api, "GET", "/_ping")
        except APIError as error:
            return error.status_code == HTTPStatus.BAD_REQUEST
    return False


def _read_versions(api: APIClient) -> tuple[str, str]:
    """Return the engine's version and its newest API version; empty if it does not report them."""
    # For /version, Docker runs runc and docker-init. The headers of a ping cost nothing.
    with suppress(APIError, UnexpectedResponseError):
        headers = send_request(api, "GET", "/_ping").headers
        if headers.get("Libpod-Api-Version"):  # its version is not comparable with Docker's
            raise UnsupportedEngineError(PODMAN)
        server = re.match(r"Docker/(\S+)", headers.get("Server", ""))
        if server and headers.get("Api-Version"):
            return server[1], headers["Api-Version"]
    body: object = api.version()
    if not isinstance(body, dict):
        return "", ""
    return str(body.get("Version", "")), str(body.get("ApiVersion", ""))


def read_info(docker: Docker | Settings, *, timeout_s: float = _QUERY_TIMEOUT_S) -> dict[str, Any]:
    """Return /info; empty if it is refused, as by an authorization plugin. Raises DockerError."""
    with docker_api(docker, "query the Docker engine", timeout_s=timeout_s) as api, suppress(APIError):
        if isinstance(info := read_once(docker, "info", api.info), dict):
            return info
    return {}


def is_reachable(client: Docker) -> bool:
    try:
        with docker_errors("reach Docker"):
            return bool(client.api.ping())
    except DockerError:
        return False


def check_engine_version(version: str) -> None:
    """Raise DockerError if the engine is too old. Versions that are not numbers are accepted."""
    if is_older(version, MIN_ENGINE_VERSION):
        raise DockerError(f"Docker Engine {version} is too old", hint=_TOO_OLD_HINT, code=Code.DOCKER_TOO_OLD)


@contextmanager
def docker_errors(action: str) -> Iterator[None]:
    """Turn the SDK's errors into a DockerError: `cannot ACTION: Docker's message`."""
    try:
        yield
    except APIError as error:
        raise QueryError(action, error.status_code or 0, error.explanation or str(error)) from error
    except (DockerException, requests.RequestException) as error:
        raise _connection_error(action, error) from error


@contextmanager
def ignoring_error(*, status: int | None = None, text: str = "") -> Iterator[None]:
    """Ignore an error response from Docker that has this status, if given, and contains this text."""
    try:
        yield
    except APIError as error:
        if status not in (None, error.status_code) or text not in str(error.explanation):
            raise


@contextmanager
def docker_api(
    docker: Docker | Settings, action: str, *, timeout_s: float = _QUERY_TIMEOUT_S
) -> Iterator[APIClient]:
    """Yield the SDK's client for an open engine or for settings, inside `docker_errors`.

    Settings save the request that negotiates the API version. `timeout_s` applies only to them, and a failed
    connection is reported as an unreachable engine.
    """
    with docker_errors(action):
        try:
            yield get_sdk(docker, timeout_s).api if isinstance(docker, Settings) else docker.api
        except (DockerException, requests.RequestException) as error:
            if isinstance(docker, Settings) and not isinstance(error, APIError):
                raise unreachable(docker, error) from unwrap_error(error)
            raise


def is_timeout(error: BaseException) -> bool:
    """Whether this error of the SDK means that Docker did not respond in time."""
    return isinstance(unwrap_error(error), TimeoutError | requests.Timeout)


def _connection_error(action: str, error: BaseException) -> DockerError:
    """Return the error for a request that got no valid response."""
    if is_timeout(error):
        return DockerError(
            f"cannot {action}: Docker did not respond within {_RESPONSE_TIMEOUT_S} s",
            hint="Docker may be waiting for a missing network plugin: see the engine's log.",
        )
    return DockerError(f"cannot {action}: {root_cause(error)}", hint=connection_hint(error))


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineFacts:
    """Engine settings that determine whether networks can span hosts, and with which plugin.

    A cluster store shares the networks of legacy plugins; a swarm shares only those of managed plugins.
    """

    version: str
    has_cluster_store: bool
    is_in_swarm: bool
    maps_user_ids: bool
    """Whether the engine runs with userns-remap."""
    authorization_plugins: tuple[str, ...] = ()
    root_directory: str = ""
    architecture: str = ""

    @property
    def directory_to_correct(self) -> str:
        """The directory of containers whose /etc/hosts needs correcting; empty for most engines.

        Some engines write `::ffff:ADDRESS` to these files.
        """
        is_affected = not is_older(self.version, "28.0") and is_older(self.version, "29.1")
        return f"{self.root_directory}/containers" if is_affected and self.root_directory else ""


def read_engine_facts(client: Docker) -> EngineFacts:
    with docker_errors("query the Docker engine"):
        info = read_once(client, "info", client.api.info)
    swarm = info.get("Swarm") or {}
    return EngineFacts(
        version=str(info.get("ServerVersion") or ""),
        has_cluster_store=bool(info.get("ClusterStore")),
        is_in_swarm=swarm.get("LocalNodeState") in ("active", "pending", "locked"),
        maps_user_ids="name=userns" in (info.get("SecurityOptions") or ()),
        authorization_plugins=tuple((info.get("Plugins") or {}).get("Authorization") or ()),
        architecture=str(info.get("Architecture") or ""),
        root_directory=str(info.get("DockerRootDir") or ""),
    )
