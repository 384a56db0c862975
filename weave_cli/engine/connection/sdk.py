"""Creates the Docker SDK's clients, on the connections of `transport.py`.

The SDK's own transports honor settings that the docker CLI ignores (REQUESTS_CA_BUNDLE, ALL_PROXY, .netrc),
and need paramiko for ssh.
"""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, cast

import requests
from docker import APIClient, DockerClient
from docker.errors import create_api_error_from_http_exception

from weave_cli.base.settings import Settings
from weave_cli.engine.connection.api_version import VERSION_HEADER, add_version, learn_version
from weave_cli.engine.connection.errors import UnexpectedResponseError, unreachable
from weave_cli.engine.connection.http_session import SocketAdapter, confine_session
from weave_cli.engine.connection.transport import connect, request_headers, request_path

#: The SDK requires an API version. The adapter replaces this one with its own choice.
_NEWEST_VERSION: Final = "999.0"
_EMPTY_CONFIG: Final = Path(__file__).with_name("sdk_config")
_ENVIRONMENT_LOCK: Final = threading.Lock()


@cache
def get_sdk(settings: Settings, timeout_s: float) -> DockerClient:
    """Return the shared client for these settings, without contacting Docker. Raises DockerError."""
    try:
        adapter = _get_adapter(replace(settings, api_version=None))
        headers = request_headers(settings)
    except ValueError as error:
        raise unreachable(settings, error) from error
    with _without_user_config():
        # The adapter ignores this address.
        client = DockerClient(
            "tcp://docker:2375", settings.api_version or _NEWEST_VERSION, cast(int, timeout_s)
        )
    confine_session(client.api, adapter)
    client.api.headers.update(headers)
    client.api.hooks["response"].append(_raise_for_error)
    return client


def send_request(api: APIClient, method: str, path: str, **options: Any) -> requests.Response:
    """Send a request for which the SDK has no suitable method. It raises the same errors as those."""
    options.setdefault("timeout", api.timeout)
    return api.request(method, f"{api.base_url}/v{api.api_version}{path}", **options)


@contextmanager
def _without_user_config() -> Iterator[None]:
    """Make the SDK's constructor read an empty configuration file, for which it has no parameter.

    It rejects some files that the docker CLI accepts. It would also copy the user's proxies, including their
    passwords, into the environment of every container.
    """
    with _ENVIRONMENT_LOCK:
        previous = os.environ.get("DOCKER_CONFIG")
        try:
            os.environ["DOCKER_CONFIG"] = str(_EMPTY_CONFIG)
            yield
        finally:
            if previous is None:
                os.environ.pop("DOCKER_CONFIG", None)
            else:
                os.environ["DOCKER_CONFIG"] = previous


def _raise_for_error(response: requests.Response, **_: Any) -> None:
    """Raise the SDK's APIError for an error of Docker, and UnexpectedResponseError for any other error.

    Otherwise the SDK would take a reverse proxy's 404 page to mean that a container does not exist.
    """
    status = response.status_code
    if status < HTTPStatus.MULTIPLE_CHOICES or status == HTTPStatus.NOT_MODIFIED:
        return
    # Docker redirects to the clean form of a path, for example for the container name `/web`.
    is_redirect = status == HTTPStatus.MOVED_PERMANENTLY and response.request.method == "GET"
    if is_redirect and response.headers.get("Location", "").startswith("/"):
        return
    body = None
    with suppress(ValueError):
        body = response.json()
    if isinstance(body, dict) and "message" in body:
        raise create_api_error_from_http_exception(requests.HTTPError(response=response))
    raise UnexpectedResponseError(response.text, f"{status} {response.reason}")


class _EngineAdapter(SocketAdapter):
    """Connects to one engine.

    Only ssh connections are reused, because they are slow to open. A Docker that is shutting down still
    serves old connections, and the plugin must notice that it refuses new ones.
    """

    def __init__(self, settings: Settings) -> None:
        super().__init__(partial(connect, settings), reuses_connections=settings.endpoint.is_ssh)
        self._settings = settings
        self._prefix = request_path(settings)

    def send(self, request: requests.PreparedRequest, *args: Any, **options: Any) -> requests.Response:
        """Send a request, and once more if the engine has rejected the version that we assumed."""
        target = self.request_url(request, None)
        response = super().send(request, *args, **options)
        is_rejected = response.status_code == HTTPStatus.BAD_REQUEST
        # Reading the body also keeps an ssh connection usable.
        refusal = response.content if is_rejected else b""
        learn_version(self._settings, response.headers.get(VERSION_HEADER), refusal)
        if response.is_redirect and request.path_url.startswith(f"/v{_NEWEST_VERSION}/"):
            # Docker redirects before it checks the version, so the new path must not fix our guess.
            location = response.headers["Location"]
            response.headers["Location"] = re.sub(r"^/v[0-9.]+/", f"/v{_NEWEST_VERSION}/", location)
        is_repeatable = request.body is None or isinstance(request.body, str | bytes)
        if is_rejected and is_repeatable and self.request_url(request, None) != target:
            return super().send(request, *args, **options)
        return response

    def request_url(self, request: requests.PreparedRequest, proxies: Any) -> str:
        path = request.path_url.removeprefix(f"/v{_NEWEST_VERSION}")
        return self._prefix + (path if path == request.path_url else add_version(self._settings, path))


@cache
def _get_adapter(settings: Settings) -> _EngineAdapter:
    return _EngineAdapter(settings)
