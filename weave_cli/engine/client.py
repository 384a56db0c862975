"""The Docker client: the SDK on weave's own transport, and the translation of its errors.

Importing the SDK takes 0.2 s and 8 MB, so that happens on its first use. Queries do not need it, and neither
does the routine work of the plugin and the proxy.
"""

from __future__ import annotations

import importlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import MIN_ENGINE_VERSION, Settings, is_older
from weave_cli.engine.engine_http import call, connection_hint, first_line, read_versions, root_cause
from weave_cli.engine.transport import connect, request_headers, request_path

if TYPE_CHECKING:
    from docker import APIClient, DockerClient
    from docker.models.images import ImageCollection

#: Docker waits 15 s for each request to a missing plugin, and may make several per call.
_RESPONSE_TIMEOUT_S: Final = 180
#: The oldest that the SDK supports.
_MIN_API_VERSION: Final = "1.24"
_TOO_OLD_HINT: Final = f"weave needs Docker Engine {MIN_ENGINE_VERSION} or newer."
_IMPORT_LOCK: Final = threading.Lock()


def load_sdk() -> None:
    """Call this before a late import from the SDK: threads that import its parts at once can deadlock."""
    with _IMPORT_LOCK:
        importlib.import_module("weave_cli.engine.sdk")


class Docker:
    """Create it with `open_docker`. Use `api` and `images`, which are the SDK's, inside `docker_errors`."""

    def __init__(self, settings: Settings, api_version: str) -> None:
        self._settings = replace(settings, api_version=api_version)
        self.api_version = api_version

    @cached_property
    def _sdk(self) -> DockerClient:
        load_sdk()
        from weave_cli.engine.sdk import SdkClient

        return SdkClient(
            partial(connect, self._settings),
            path=request_path(self._settings),
            headers=request_headers(self._settings),
            api_version=self.api_version,
            timeout_s=_RESPONSE_TIMEOUT_S,
        )

    @property
    def api(self) -> APIClient:
        return self._sdk.api

    @property
    def images(self) -> ImageCollection:
        return self._sdk.images

    def close(self) -> None:
        if "_sdk" in vars(self):
            self._sdk.close()

    def request(self, method: str, path: str, action: str, body: object = None) -> tuple[int, Any]:
        """Like `engine_http.call`, but with the messages of `docker_errors`."""
        try:
            return call(self._settings, method, path, body, timeout_s=_RESPONSE_TIMEOUT_S)
        except DockerError as error:
            raise connection_error(action, error.__cause__ or error) from error

    def query(self, path: str, action: str) -> tuple[int, Any]:
        return self.request("GET", path, action)

    def version(self) -> dict[str, Any]:
        return _read_document(self, "/version")

    def read_log(self, container_id: str, *, tail: int) -> bytes:
        """The end of a container's log; empty if the container does not exist."""
        load_sdk()
        from docker.errors import NotFound

        with docker_errors(f"read the log of container {container_id}"), suppress(NotFound):
            return bytes(self.api.logs(container_id, tail=tail))
        return b""


def open_docker(settings: Settings) -> Docker:
    """Raises DockerError if the engine is unreachable or too old."""
    version, newest_api_version = read_versions(settings, timeout_s=_RESPONSE_TIMEOUT_S)
    api_version = settings.api_version or newest_api_version
    if is_older(api_version, _MIN_API_VERSION):
        raise DockerError(
            f"Docker Engine at {settings.docker_url} is too old:"
            f" its API version {api_version} is no longer supported",
            hint=_TOO_OLD_HINT,
            code=Code.DOCKER_TOO_OLD,
        )
    check_engine_version(version)
    return Docker(settings, api_version)


def is_reachable(client: Docker) -> bool:
    try:
        with docker_errors("reach Docker"):
            return bool(client.api.ping())
    except DockerError:
        return False


def check_engine_version(version: str) -> None:
    """Raises DockerError for an unsupported engine; accepts versions that are not numbers."""
    if is_older(version, MIN_ENGINE_VERSION):
        raise DockerError(f"Docker Engine {version} is too old", hint=_TOO_OLD_HINT, code=Code.DOCKER_TOO_OLD)


@contextmanager
def docker_errors(action: str) -> Iterator[None]:
    """Turn the SDK's errors into a DockerError: `cannot ACTION: Docker's message`."""
    load_sdk()
    import requests
    from docker.errors import APIError, DockerException

    try:
        yield
    except APIError as error:
        raise DockerError(f"cannot {action}: {error.explanation or first_line(error)}") from error
    except requests.Timeout as error:
        raise connection_error(action, TimeoutError()) from error
    except (DockerException, requests.RequestException) as error:
        raise connection_error(action, error) from error


def connection_error(action: str, error: BaseException) -> DockerError:
    """The error for a request that got no valid response."""
    if isinstance(error, TimeoutError):
        return DockerError(
            f"cannot {action}: Docker did not respond within {_RESPONSE_TIMEOUT_S} s",
            hint="Docker may be waiting for a missing network plugin: see the engine's log.",
        )
    return DockerError(f"cannot {action}: {root_cause(error)}", hint=connection_hint(error))


def _read_document(client: Docker, path: str) -> dict[str, Any]:
    action = "query the Docker engine"
    status, body = client.query(path, action)
    if status != HTTPStatus.OK:
        raise DockerError(f"cannot {action}: {body['message']}")
    return dict(body)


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

    @property
    def directory_to_correct(self) -> str:
        """Its directory of containers if it writes `::ffff:ADDRESS` to their /etc/hosts; else empty."""
        is_affected = not is_older(self.version, "28.0") and is_older(self.version, "29.1")
        return f"{self.root_directory}/containers" if is_affected and self.root_directory else ""


def read_engine_facts(client: Docker) -> EngineFacts:
    info = _read_document(client, "/info")
    swarm = info.get("Swarm") or {}
    return EngineFacts(
        version=str(info.get("ServerVersion") or ""),
        has_cluster_store=bool(info.get("ClusterStore")),
        is_in_swarm=swarm.get("LocalNodeState") in ("active", "pending", "locked"),
        maps_user_ids="name=userns" in (info.get("SecurityOptions") or ()),
        authorization_plugins=tuple((info.get("Plugins") or {}).get("Authorization") or ()),
        root_directory=str(info.get("DockerRootDir") or ""),
    )
