"""The Docker SDK's client with our own connections.

By itself the SDK obeys what docker ignores (REQUESTS_CA_BUNDLE, ALL_PROXY, .netrc), and fails for some
configuration files that docker takes. It puts the proxies that these name, with their passwords, into the
environment of each container that it creates.
"""

from __future__ import annotations

from typing import Any, Final

import requests
import urllib3
from docker import APIClient, DockerClient
from docker.auth import AuthConfig
from docker.constants import DEFAULT_USER_AGENT, MINIMUM_DOCKER_API_VERSION
from docker.errors import InvalidVersion
from docker.utils import version_lt
from docker.utils.proxy import ProxyConfig
from requests.adapters import HTTPAdapter

from weave_cli.base.settings import Settings
from weave_cli.engine.transport import connect, request_headers, request_path

#: Not http://, for which requests would look for proxies.
_SCHEME: Final = "http+docker://"
#: Idle connections kept for the next request; threads may need several.
_KEPT: Final = 10


class Client(DockerClient):
    """Raises what the SDK's own client raises."""

    def __init__(self, settings: Settings, *, timeout_s: int) -> None:
        self.api = _Api(settings, timeout_s)


class _Api(APIClient):
    """Takes the place of the SDK's constructor, which reads the configuration in any case."""

    def __init__(self, settings: Settings, timeout_s: int) -> None:
        requests.Session.__init__(self)
        self.trust_env = False
        self.headers.update({"User-Agent": DEFAULT_USER_AGENT, **request_headers(settings)})
        self.timeout = timeout_s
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
    def __init__(self, *arguments: Any, settings: Settings, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._settings = settings

    def connect(self) -> None:
        self.sock = connect(self._settings)
        self.sock.settimeout(self.timeout)


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _Adapter(HTTPAdapter):
    def __init__(self, settings: Settings) -> None:
        super().__init__()
        self._pool = _Pool("docker", maxsize=_KEPT, settings=settings)

    def get_connection_with_tls_context(self, *_: Any, **__: Any) -> urllib3.HTTPConnectionPool:
        return self._pool

    def request_url(self, request: requests.PreparedRequest, proxies: Any) -> str:
        return request.path_url

    def close(self) -> None:
        super().close()
        self._pool.close()
