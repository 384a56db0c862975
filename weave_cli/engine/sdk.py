"""Sets up the Docker SDK on a given transport. Only `client.Docker` imports it, on first use.

The SDK's own setup is bypassed. It honors settings that the docker CLI ignores (REQUESTS_CA_BUNDLE,
ALL_PROXY, .netrc), and rejects some configuration files that the CLI accepts. It also copies the proxies
configured there, including their passwords, into the environment of every container that it creates.

A service may import this module long after an upgrade has replaced it. So it imports nothing from weave.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from typing import Any, Final

import requests
import urllib3
from docker import APIClient, DockerClient
from docker.auth import AuthConfig
from docker.constants import DEFAULT_USER_AGENT
from docker.utils.proxy import ProxyConfig
from requests.adapters import HTTPAdapter

#: Not http://, for which requests would look for proxies.
_SCHEME: Final = "http+docker://"
#: Idle connections kept for reuse; threads may need several.
_POOL_SIZE: Final = 10

_Connect = Callable[[], socket.socket]


class SdkClient(DockerClient):
    def __init__(
        self, connect: _Connect, *, path: str, headers: Mapping[str, str], api_version: str, timeout_s: int
    ) -> None:
        """`path` is the prefix of every request path."""
        self.api = _Api(connect, path, api_version)
        self.api.headers.update({"User-Agent": DEFAULT_USER_AGENT, **headers})
        self.api.timeout = timeout_s


class _Api(APIClient):
    """Replaces the SDK's constructor, which always reads the configuration files."""

    def __init__(self, connect: _Connect, path: str, api_version: str) -> None:
        requests.Session.__init__(self)
        self.trust_env = False
        self.base_url = f"{_SCHEME}docker{path}"
        self.credstore_env = None
        self._general_configs: dict[str, Any] = {}
        self._proxy_configs = ProxyConfig()
        self._auth_configs = AuthConfig({})
        self._custom_adapter = _Adapter(connect)
        self.mount(_SCHEME, self._custom_adapter)
        self._version = api_version


class _Connection(urllib3.connection.HTTPConnection):
    def __init__(self, *args: Any, connect: _Connect, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._open_socket = connect

    def connect(self) -> None:
        self.sock = self._open_socket()
        self.sock.settimeout(self.timeout)


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _Adapter(HTTPAdapter):
    def __init__(self, connect: _Connect) -> None:
        super().__init__()
        self._pool = _Pool("docker", maxsize=_POOL_SIZE, connect=connect)

    def get_connection_with_tls_context(self, *_: Any, **__: Any) -> urllib3.HTTPConnectionPool:
        return self._pool

    def request_url(self, request: requests.PreparedRequest, proxies: Any) -> str:
        return request.path_url

    def close(self) -> None:
        super().close()
        self._pool.close()
