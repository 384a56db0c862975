"""Reads the documents that shell completion needs from Docker and the router.

It uses http.client, because importing requests or the Docker SDK would double the time of each completion.
"""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Mapping
from contextlib import closing
from typing import Any

from weave_cli.base.settings import Settings
from weave_cli.engine.connection.api_version import VERSION_HEADER, learn_version
from weave_cli.engine.connection.transport import connect, request_headers, request_target
from weave_cli.router_api.transport import connect_to_router


def query_docker(settings: Settings, path: str) -> Any:
    """Return the JSON document at a path of Docker's API."""
    target = request_target(settings, path)
    response, body = _get(connect(settings), target, request_headers(settings))
    is_rejected = response.status == http.HTTPStatus.BAD_REQUEST
    learn_version(settings, response.getheader(VERSION_HEADER), body if is_rejected else b"")
    if is_rejected and request_target(settings, path) != target:
        response, body = _get(connect(settings), request_target(settings, path), request_headers(settings))
    return _parse(response, body)


def query_router(settings: Settings, path: str) -> Any:
    """Return the JSON document at a path of the router's API."""
    return _parse(*_get(connect_to_router(settings.http_address), path, {"Accept": "application/json"}))


def _get(
    sock: socket.socket, target: str, headers: Mapping[str, str]
) -> tuple[http.client.HTTPResponse, bytes]:
    with closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = sock
        connection.request("GET", target, headers=headers)
        with connection.getresponse() as response:
            return response, response.read()


def _parse(response: http.client.HTTPResponse, body: bytes) -> Any:
    if response.status != http.HTTPStatus.OK:
        raise ValueError(f"unexpected response {response.status}")
    return json.loads(body)
