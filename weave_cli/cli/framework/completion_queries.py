"""Reads the documents that shell completion needs from Docker and the router.

It avoids the Docker SDK, because importing that would double the time of each completion.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from http.client import HTTPResponse
from typing import Any

from weave_cli.base.http_exchange import exchange
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.api_version import VERSION_HEADER, learn_version
from weave_cli.engine.connection.transport import connect, request_headers, request_target
from weave_cli.router_api.transport import connect_to_router


def query_docker(settings: Settings, path: str) -> Any:
    """Return the JSON document at a path of Docker's API."""
    target = request_target(settings, path)
    response, body = exchange(connect(settings), "GET", target, request_headers(settings))
    is_rejected = response.status == HTTPStatus.BAD_REQUEST
    learn_version(settings, response.getheader(VERSION_HEADER), body if is_rejected else b"")
    if is_rejected and request_target(settings, path) != target:
        target = request_target(settings, path)
        response, body = exchange(connect(settings), "GET", target, request_headers(settings))
    return _parse(response, body)


def query_router(settings: Settings, path: str) -> Any:
    """Return the JSON document at a path of the router's API."""
    sock = connect_to_router(settings.http_address)
    return _parse(*exchange(sock, "GET", path, {"Accept": "application/json"}))


def _parse(response: HTTPResponse, body: bytes) -> Any:
    if response.status != HTTPStatus.OK:
        raise ValueError(f"unexpected response {response.status}")
    return json.loads(body)
