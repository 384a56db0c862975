"""Sends one HTTP request on a socket that the caller has connected.

It uses http.client, which never repeats a request and reads no proxy settings. Importing requests would make
a short command take half as long again.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Final

EXCHANGE_ERRORS: Final = (OSError, HTTPException, ValueError)


def exchange(
    sock: socket.socket, method: str, target: str, headers: Mapping[str, str], body: str | None = None
) -> tuple[HTTPResponse, bytes]:
    """Return the response and its body, and close the socket. Raises one of EXCHANGE_ERRORS."""
    with closing(HTTPConnection("localhost")) as connection:
        connection.sock = sock
        connection.request(method, target, body, headers)
        with connection.getresponse() as response:
            return response, response.read()
