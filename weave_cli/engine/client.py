"""The Docker SDK client: creates it on weave's own transport, and translates its errors.

Importing `docker` takes 0.2 s, so import this module only where it is needed.

The SDK's own setup is bypassed. It honors settings that the docker CLI ignores (REQUESTS_CA_BUNDLE,
ALL_PROXY, .netrc), and rejects some configuration files that the CLI accepts. It also copies the proxies
configured there, including their passwords, into the environment of every container that it creates.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

import requests
import urllib3
from docker import APIClient, DockerClient
from docker.auth import AuthConfig
from docker.constants import DEFAULT_USER_AGENT, MINIMUM_DOCKER_API_VERSION
from docker.errors import APIError, DockerException, InvalidVersion, NotFound
from docker.utils import version_lt
from docker.utils.proxy import ProxyConfig
from requests.adapters import HTTPAdapter

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import MIN_ENGINE_VERSION, Settings, is_older
from weave_cli.engine.engine_http import connection_hint, first_line, root_cause, unreachable
from weave_cli.engine.transport import connect, request_headers, request_path

#: Docker waits 15 s for each request to a missing plugin, and may make several per call.
_RESPONSE_TIMEOUT_S: Final = 180
#: Not http://, for which requests would look for proxies.
_SCHEME: Final = "http+docker://"
#: Idle connections kept for reuse; threads may need several.
_POOL_SIZE: Final = 10
_TOO_OLD_HINT: Final = f"weave needs Docker Engine {MIN_ENGINE_VERSION} or newer."


class Docker(DockerClient):
    """The SDK client, with the two calls that `lookup` needs. Create it with `open_docker`."""

    def __init__(self, settings: Settings) -> None:
        self.api = _Api(settings)

    def query(self, path: str, action: str) -> tuple[int, Any]:
        """GET a path, and return the status and the decoded body as `engine_http.call` does."""
        api: Any = self.api
        with docker_errors(action):
            try:
                response = api._get(f"{api.base_url}/v{api.api_version}{path}")
                return HTTPStatus.OK, api._result(response, json=True)
            except APIError as error:
                return response.status_code, {"message": error.explanation or first_line(error)}

    def read_log(self, container_id: str, *, tail: int) -> bytes:
        """The end of a container's log; empty if the container does not exist."""
        with docker_errors(f"read the log of container {container_id}"):
            try:
                return bytes(self.api.logs(container_id, tail=tail))
            except NotFound:
                return b""


def open_docker(settings: Settings) -> Docker:
    """Raises DockerError if the engine is unreachable or too old."""
    try:
        client = Docker(settings)
        version = str(client.version().get("Version", ""))
    except InvalidVersion as error:
        raise DockerError(
            f"Docker Engine at {settings.docker_url} is too old: {first_line(error)}",
            hint=_TOO_OLD_HINT,
            code=Code.DOCKER_TOO_OLD,
        ) from error
    except (DockerException, requests.RequestException, ValueError) as error:
        # ValueError: invalid port in DOCKER_HOST
        raise unreachable(settings, error) from error
    check_engine_version(version)
    return client


def is_reachable(client: Docker) -> bool:
    try:
        return bool(client.api.ping())
    except (DockerException, requests.RequestException):
        return False


def check_engine_version(version: str) -> None:
    """Raises DockerError for an unsupported engine; accepts versions that are not numbers."""
    if is_older(version, MIN_ENGINE_VERSION):
        raise DockerError(f"Docker Engine {version} is too old", hint=_TOO_OLD_HINT, code=Code.DOCKER_TOO_OLD)


@contextmanager
def docker_errors(action: str) -> Iterator[None]:
    """Turn the SDK's errors into a DockerError: `cannot ACTION: Docker's message`."""
    try:
        yield
    except APIError as error:
        raise DockerError(f"cannot {action}: {error.explanation or first_line(error)}") from error
    except requests.Timeout as error:
        raise DockerError(
            f"cannot {action}: Docker did not respond within {_RESPONSE_TIMEOUT_S} s",
            hint="Docker may be waiting for a missing network plugin: see the engine's log.",
        ) from error
    except (DockerException, requests.RequestException) as error:
        raise DockerError(f"cannot {action}: {root_cause(error)}", hint=connection_hint(error)) from error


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
    with docker_errors("query the Docker engine"):
        info: dict[str, Any] = client.api.info()
    swarm = info.get("Swarm") or {}
    return EngineFacts(
        version=str(info.get("ServerVersion") or ""),
        has_cluster_store=bool(info.get("ClusterStore")),
        is_in_swarm=swarm.get("LocalNodeState") in ("active", "pending", "locked"),
        maps_user_ids="name=userns" in (info.get("SecurityOptions") or ()),
        authorization_plugins=tuple((info.get("Plugins") or {}).get("Authorization") or ()),
        root_directory=str(info.get("DockerRootDir") or ""),
    )


class _Api(APIClient):
    """Replaces the SDK's constructor, which always reads the configuration files."""

    def __init__(self, settings: Settings) -> None:
        requests.Session.__init__(self)
        self.trust_env = False
        self.headers.update({"User-Agent": DEFAULT_USER_AGENT, **request_headers(settings)})
        self.timeout = _RESPONSE_TIMEOUT_S
        self.base_url = f"{_SCHEME}docker{request_path(settings)}"
        self.credstore_env = None
        self._general_configs: dict[str, Any] = {}
        self._proxy_configs = ProxyConfig()
        self._auth_configs = AuthConfig({})
        self._custom_adapter = _Adapter(settings)
        self.mount(_SCHEME, self._custom_adapter)
        self._version = settings.api_version or self._retrieve_server_version()  # type: ignore[attr-defined]
        if version_lt(self._version, MINIMUM_DOCKER_API_VERSION):
            raise InvalidVersion(f"its API version {self._version} is no longer supported")


class _Connection(urllib3.connection.HTTPConnection):
    def __init__(self, *args: Any, settings: Settings, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._settings = settings

    def connect(self) -> None:
        self.sock = connect(self._settings)
        self.sock.settimeout(self.timeout)


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _Adapter(HTTPAdapter):
    def __init__(self, settings: Settings) -> None:
        super().__init__()
        self._pool = _Pool("docker", maxsize=_POOL_SIZE, settings=settings)

    def get_connection_with_tls_context(self, *_: Any, **__: Any) -> urllib3.HTTPConnectionPool:
        return self._pool

    def request_url(self, request: requests.PreparedRequest, proxies: Any) -> str:
        return request.path_url

    def close(self) -> None:
        super().close()
        self._pool.close()
