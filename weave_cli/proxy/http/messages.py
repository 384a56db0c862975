"""Collects and serializes the messages that the proxy rewrites. No I/O."""

from __future__ import annotations

from http import HTTPStatus

from weave_cli.proxy.http.exchange import MAX_BODY_SIZE, Request, Response
from weave_cli.proxy.http.http1 import Headers, MalformedMessageError, RequestHead, join_headers


class BodyTooLargeError(MalformedMessageError):
    """A body above MAX_BODY_SIZE."""


class Body:
    """Collects a body."""

    def __init__(self) -> None:
        self.data = bytearray()

    def add(self, data: memoryview) -> None:
        """Append data to the body. Raises BodyTooLargeError."""
        if len(self.data) + len(data) > MAX_BODY_SIZE:
            raise BodyTooLargeError(f"body is larger than {MAX_BODY_SIZE} bytes")
        self.data += data


def write_request(request: Request, original: RequestHead) -> bytes:
    """Serialize a request with a Content-Length, whatever the original framing was."""
    headers = _with_length(request.headers, request.body, is_needed=original.framing.length != 0)
    line = f"{request.method} {request.target.text} HTTP/1.{original.minor}"
    return _serialize(line, headers, request.body)


def write_response(response: Response, original: RequestHead | None, *, closes: bool = False) -> bytes:
    """Serialize a response. `original` is None for an invalid request; `closes` ends the connection."""
    has_body = response.status >= 200 and response.status not in (204, 304)
    # A response to HEAD has the length of the body that GET would return.
    sends_body = has_body and not (original is not None and original.method == "HEAD")
    headers = (
        _with_length(response.headers, response.body, is_needed=True) if sends_body else response.headers
    )
    if closes:
        headers = headers.with_header("Connection", "close")
    elif original is not None and original.minor == 0:
        headers = headers.with_header("Connection", "keep-alive")
    line = f"HTTP/1.1 {response.status} {response.reason or _phrase(response.status)}"
    return _serialize(line, headers, response.body if sends_body else b"")


def _serialize(first_line: str, headers: Headers, body: bytes) -> bytes:
    return f"{first_line}\r\n".encode("latin-1") + join_headers(headers.lines) + b"\r\n" + body


def _with_length(headers: Headers, body: bytes, *, is_needed: bool) -> Headers:
    bare = headers.without("Transfer-Encoding", "Content-Length", "Trailer")
    return bare.with_header("Content-Length", str(len(body))) if body or is_needed else bare


def _phrase(status: int) -> str:
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return "Unknown"
