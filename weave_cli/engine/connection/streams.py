"""Sends requests to Docker whose caller needs the socket itself.

The SDK exposes sockets only through private fields, and loses output that arrives together with the headers.
These requests follow one of the SDK, from whose response the API version is known.
"""

from __future__ import annotations

import http.client
import json
import socket
from typing import Final

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.errors import unreachable
from weave_cli.engine.connection.response_head import read_head
from weave_cli.engine.connection.transport import connect, request_headers, request_target

#: Switching protocols; engines that ignore the upgrade request respond with 200.
_STREAM_STATUSES: Final = (101, 200)


def start_request(
    settings: Settings, method: str, path: str, body: object = None, **extra_headers: str
) -> socket.socket:
    """Send a request and return its socket, which has no timeout. Raises DockerError."""
    connection = http.client.HTTPConnection("docker")
    try:
        sock = connection.sock = connect(settings)
        sock.settimeout(None)
        headers = {**request_headers(settings), "Content-Type": "application/json", **extra_headers}
        data = None if body is None else json.dumps(body)
        connection.request(method, request_target(settings, path), data, headers)
    except (OSError, http.client.HTTPException, ValueError) as error:
        connection.close()
        raise unreachable(settings, error) from error
    return sock


def open_stream(settings: Settings, path: str, body: object = None) -> socket.socket:
    """POST a request and return the socket, which then carries bytes both ways. Raises DockerError."""
    sock = start_request(settings, "POST", path, body, Connection="Upgrade", Upgrade="tcp")
    try:
        head = read_head(sock)
        status = int(head.split(b" ", 2)[1])
        if status not in _STREAM_STATUSES:
            reason = sock.recv(65536).decode(errors="replace").strip()
            raise DockerError(f"Docker refused the connection: {reason or f'status {status}'}")
    except (OSError, ValueError, IndexError) as error:
        sock.close()
        raise unreachable(settings, error) from error
    except BaseException:
        sock.close()
        raise
    return sock
