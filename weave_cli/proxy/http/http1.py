"""HTTP/1 (RFC 9112): parses heads, and finds the end of bodies as they pass. No I/O.

To prevent request smuggling, it rejects what Docker could interpret differently: two lengths, a length
with a transfer coding, folded lines, spaces before a colon.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.base.errors import WeaveError

#: The same limit as in Go's HTTP server. Registry tokens can be large.
MAX_HEAD_SIZE: Final = 2**20

_END = re.compile(rb"\r?\n\r?\n")
_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+", re.ASCII)
_REQUEST = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,32}) ([^\s\x00-\x1f]+) HTTP/1\.([01])", re.ASCII)
_STATUS = re.compile(r"HTTP/1\.([01]) ([1-9]\d\d)(?: (.*))?", re.ASCII)


class MalformedMessageError(WeaveError):
    """A message is not valid HTTP, or is ambiguous."""


@dataclass(frozen=True, slots=True)
class Headers:
    """Header lines in their order, with names as they were sent."""

    lines: tuple[tuple[str, str], ...] = ()

    def get(self, name: str) -> str | None:
        """Return the first value of the named header, ignoring the case of the name."""
        return next((value for key, value in self.lines if key.lower() == name.lower()), None)

    def get_all(self, name: str) -> list[str]:
        return [value for key, value in self.lines if key.lower() == name.lower()]

    def without(self, *names: str) -> Headers:
        dropped = {name.lower() for name in names}
        return Headers(tuple(line for line in self.lines if line[0].lower() not in dropped))

    def with_header(self, name: str, value: str) -> Headers:
        """Return a copy in which this header replaces all lines with the same name."""
        return Headers((*self.without(name).lines, (name, value)))


def join_headers(lines: Iterable[tuple[str, str]]) -> bytes:
    """Serialize header lines, each terminated by CRLF."""
    return "".join(f"{name}: {value}\r\n" for name, value in lines).encode("latin-1")


class Framing(NamedTuple):
    """What ends a body: its length, its last chunk, or the end of the stream."""

    length: int | None = 0
    """The body's length in bytes; None if it is chunked or lasts until the connection closes."""
    is_chunked: bool = False

    @property
    def is_until_close(self) -> bool:
        return self.length is None and not self.is_chunked


NO_BODY: Final = Framing()
CHUNKED: Final = Framing(length=None, is_chunked=True)
UNTIL_CLOSE: Final = Framing(length=None)


class RequestHead(NamedTuple):
    """Request line and header lines."""

    method: str
    target: str
    minor: int
    """The x of HTTP/1.x."""
    headers: Headers
    framing: Framing

    @property
    def keeps_alive(self) -> bool:
        return _keeps_alive(self.minor, self.headers)

    @property
    def waits_for_continue(self) -> bool:
        """Whether the client sends the body only after `100 Continue`."""
        return self.minor == 1 and (self.headers.get("Expect") or "").lower() == "100-continue"


class ResponseHead(NamedTuple):
    """Status line and header lines."""

    status: int
    reason: str
    minor: int
    headers: Headers
    framing: Framing

    @property
    def is_interim(self) -> bool:
        """Whether another head follows. After 101 the connection no longer carries HTTP."""
        return 100 <= self.status < 200 and self.status != 101

    @property
    def keeps_alive(self) -> bool:
        return _keeps_alive(self.minor, self.headers)


def find_end(data: bytes | bytearray, start: int = 0) -> int | None:
    """Position after the head and its empty line; None if it is incomplete."""
    match = _END.search(data, max(0, start - 3))
    return match.end() if match else None


def parse_request(head: bytes) -> RequestHead:
    """Parse the head of an HTTP request. Raises MalformedMessageError with the reason."""
    first, headers = _split(head)
    match = _REQUEST.fullmatch(first)
    if match is None:
        raise MalformedMessageError(f"invalid HTTP/1 request line: {_excerpt(first)}")
    framing = _declared_framing(headers)
    if framing is not None and framing.is_chunked and match[3] == "0":
        raise MalformedMessageError("chunked bodies are not allowed in HTTP/1.0")
    return RequestHead(
        method=match[1], target=match[2], minor=int(match[3]), headers=headers, framing=framing or NO_BODY
    )


def parse_response(head: bytes, *, method: str) -> ResponseHead:
    """Parse the head of an HTTP response.

    `method` is the request's method: a response to HEAD has no body.
    """
    first, headers = _split(head)
    match = _STATUS.fullmatch(first)
    if match is None:
        raise MalformedMessageError(f"invalid HTTP/1 status line: {_excerpt(first)}")
    status = int(match[2])
    if method == "HEAD" or status < 200 or status in (204, 304):
        framing = NO_BODY
    else:
        framing = _declared_framing(headers) or UNTIL_CLOSE
    return ResponseHead(
        status=status, reason=match[3] or "", minor=int(match[1]), headers=headers, framing=framing
    )


def _split(head: bytes) -> tuple[str, Headers]:
    first, *lines = head.decode("latin-1").replace("\r\n", "\n").rstrip("\n").split("\n")
    return first, Headers(tuple(map(_parse_line, lines)))


def _parse_line(line: str) -> tuple[str, str]:
    name, colon, value = line.partition(":")
    if not colon or not _TOKEN.fullmatch(name) or "\r" in value or "\0" in value:
        raise MalformedMessageError(f"invalid header line: {_excerpt(line)}")
    return name, value.strip(" \t")


def _declared_framing(headers: Headers) -> Framing | None:
    """The framing in the headers, if any."""
    codings = headers.get_all("Transfer-Encoding")
    lengths = headers.get_all("Content-Length")
    if codings:
        if [coding.lower() for coding in codings] != ["chunked"]:
            raise MalformedMessageError(f"unknown Transfer-Encoding: {_excerpt(', '.join(codings))}")
        if lengths:
            raise MalformedMessageError("both Transfer-Encoding and Content-Length")
        return CHUNKED
    if not lengths:
        return None
    text = lengths[0]
    if len(lengths) > 1 or not (text.isascii() and text.isdigit() and len(text) <= 18):
        raise MalformedMessageError(f"invalid Content-Length: {_excerpt(', '.join(lengths))}")
    return Framing(length=int(text))


def _keeps_alive(minor: int, headers: Headers) -> bool:
    options = {
        option.strip().lower() for value in headers.get_all("Connection") for option in value.split(",")
    }
    if "close" in options:
        return False
    return minor == 1 or "keep-alive" in options


def _excerpt(text: str) -> str:
    """Shorten text and escape control characters, for the log."""
    return repr(text if len(text) <= 60 else f"{text[:60]}...")


#: Includes chunk extensions.
_MAX_CHUNK_LINE_SIZE: Final = 4096
#: Bytes searched at a time for the end of a line; hardly any line is longer.
_WINDOW: Final = 32
#: For all trailers of a body together.
_MAX_TRAILER_SIZE: Final = 65536
_HEX: Final = frozenset(b"0123456789abcdefABCDEF")


class BodyParser:
    """Finds the end of a body in a byte stream, including chunk size lines and trailers."""

    def __init__(self, framing: Framing, *, sink: Callable[[memoryview], None] | None = None) -> None:
        """Create a parser for one body.

        sink: receives the content of the body, without chunk lines.
        """
        self._sink = sink
        self._is_chunked = framing.is_chunked
        self._remaining = framing.length
        """Bytes until the end of the body or chunk; None: until the stream ends."""
        self._line = bytearray()
        self._trailers = -1
        """Bytes of trailers so far; -1 before the last chunk."""
        self._awaits_chunk_end = False
        self.is_complete = framing.length == 0
        if self._is_chunked:
            self._remaining = 0

    def feed(self, data: memoryview) -> int:
        """Return how many of these bytes belong to the body: all, until it is complete.

        Raises MalformedMessageError for invalid chunks.
        """
        if self._is_chunked:
            return self._feed_chunks(data)
        if self._remaining is None:
            self._emit(data)
            return len(data)
        consumed = min(self._remaining, len(data))
        self._emit(data[:consumed])
        self._remaining -= consumed
        self.is_complete = self._remaining == 0
        return consumed

    def _feed_chunks(self, data: memoryview) -> int:
        position = 0
        size = len(data)
        while position < size and not self.is_complete:
            if self._remaining:
                end = min(position + self._remaining, size)
                self._emit(data[position:end])
                self._remaining -= end - position
                self._awaits_chunk_end = self._remaining == 0
                position = end
            else:
                position = self._read_line(data, position)
        return position

    def _read_line(self, data: memoryview, position: int) -> int:
        """Parse a line, or the next part of it, and return the position after it."""
        window = bytes(data[position : position + _WINDOW])
        end = window.find(b"\n") + 1
        self._line += window[: end or len(window)]
        if not end:
            if len(self._line) >= _MAX_CHUNK_LINE_SIZE and self._trailers < 0:
                raise MalformedMessageError("chunk size line is too long")
            if len(self._line) > _MAX_TRAILER_SIZE:
                raise MalformedMessageError("trailer line is too long")
            return position + len(window)
        line = bytes(self._line).rstrip(b"\r\n")
        self._handle_line(line, len(self._line))
        self._line.clear()
        return position + end

    def _handle_line(self, line: bytes, size: int) -> None:
        if self._awaits_chunk_end:
            if line:
                raise MalformedMessageError("chunk is longer than its declared size")
            self._awaits_chunk_end = False
        elif self._trailers >= 0:
            self._trailers += size
            if self._trailers > _MAX_TRAILER_SIZE:
                raise MalformedMessageError("too many trailers")
            self.is_complete = not line
        else:
            self._remaining = _parse_size(line)
            if self._remaining == 0:
                self._trailers = 0

    def _emit(self, data: memoryview) -> None:
        if self._sink is not None:
            self._sink(data)


def _parse_size(line: bytes) -> int:
    digits = line.partition(b";")[0].strip(b" \t")
    if not digits or len(digits) > 15 or not _HEX.issuperset(digits):
        raise MalformedMessageError(f"invalid chunk size: {line[:40]!r}")
    return int(digits, 16)
