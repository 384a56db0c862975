"""The interface between the HTTP relay and the code that rewrites API calls. No I/O.

The relay knows nothing about Docker's API. For each request it asks a Rewriter for an Exchange, by method and
path. If there is none, the request passes unchanged.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import parse_qs, urlsplit

from weave_cli.base.errors import WeaveError
from weave_cli.proxy.http.http1 import Headers

#: Largest rewritable body, in bytes. Larger requests get status 413; larger responses pass unchanged.
#: A container that publishes all ports takes 8 MB, and 25 MB in the response to `docker inspect`.
MAX_BODY_SIZE: Final = 64 * 2**20

_VERSION = re.compile(r"/v\d+\.\d+(?=/)", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The target of a request line."""

    text: str
    """The request target as it was sent, including the query."""
    path: str
    """The path without version and query, still percent-encoded: `/containers/web/start`."""
    query: str

    def parameter(self, name: str) -> str | None:
        values = parse_qs(self.query, keep_blank_values=True).get(name)
        return values[0] if values else None


def parse_target(text: str) -> Target:
    """Parse `/v1.41/x?y` or `http://host/v1.41/x?y`; raises ValueError for an invalid host."""
    if not text.startswith("/"):
        parts = urlsplit(text)
        path = parts.path or "/"
        query = parts.query
    else:
        path, _, query = text.partition("?")
    match = _VERSION.match(path)
    return Target(
        text=text,
        path=path[match.end() :] if match else path,
        query=query,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A request with its complete body, without transfer encoding.

    The length and encoding headers are regenerated from `body` when the request is sent.
    """

    method: str
    target: Target
    headers: Headers
    body: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """Docker's response with its complete body, or the proxy's replacement for it."""

    status: int
    reason: str = ""
    headers: Headers = field(default_factory=Headers)
    body: bytes = b""


class RequestRejectedError(Exception):
    """An Exchange has rejected a request. The client gets the message as a Docker error."""

    def __init__(self, message: str, *, status: int = 500) -> None:
        super().__init__(message)
        self.status = status


def error_response(status: int, message: str) -> Response:
    """A response in the format of Docker's errors, including the final newline."""
    return Response(
        status=status,
        headers=Headers((("Content-Type", "application/json"),)),
        body=json.dumps({"message": message}).encode() + b"\n",
    )


class Exchange:
    """One API call that may be rewritten. Its methods are called in this order, each at most once.

    Exceptions other than RequestRejectedError are bugs: they are logged, and the client gets status 500.
    """

    is_client_connected = True
    """Becomes False if the client closes its side before it has a buffered response."""

    @property
    def buffers_response(self) -> bool:
        """Whether `finish` gets the response; read after `prepare`.

        Streams and upgraded connections always pass unchanged.
        """
        return False

    async def prepare(self, request: Request) -> Request:
        """Return the request to send to Docker. May be slow. Raises RequestRejectedError to bypass Docker."""
        return request

    async def finish(self, response: Response) -> Response:
        """Return the response for the client. Raises RequestRejectedError to send an error instead."""
        return response

    async def close(self) -> None:
        """Release the exchange's resources. This is always called, however the API call ended."""


class Rewriter:
    """Selects the API calls to rewrite. This base class rewrites none."""

    def intercept(self, method: str, target: Target) -> Exchange | None:
        """Return an exchange if this call should be rewritten. Must not block."""
        return None

    def start(self) -> None:
        """Start background work, such as following Docker's events.

        Requests may arrive before it is ready.
        """

    async def close(self) -> None:
        """Release the rewriter's resources at shutdown, after the last request."""


_PUNCTUATION = (".", "?", "!", ":")


def describe_with_hint(error: WeaveError) -> str:
    """Format an error's message and hint as sentences."""
    if error.hint is None:
        return error.message
    period = "" if error.message.endswith(_PUNCTUATION) else "."
    return f"{error.message}{period} {error.hint}"
