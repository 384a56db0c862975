"""HTTP/1 (RFC 9112): parses heads, finds the end of bodies as they pass, writes messages. No I/O.

Refuses what Docker could understand differently, as this allows request smuggling: two lengths, a length
with a transfer coding, folded lines, spaces before a colon.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, NamedTuple

from weave_cli.base.errors import WeaveError
from weave_cli.proxy.http.exchange import BODY_LIMIT, Answer, Headers, Request, join_headers

#: The limit of Go's server. Tokens of registries can be large.
HEAD_LIMIT: Final = 2**20

_END = re.compile(rb"\r?\n\r?\n")
_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+", re.ASCII)
_REQUEST = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,32}) ([^\s\x00-\x1f]+) HTTP/1\.([01])", re.ASCII)
_STATUS = re.compile(r"HTTP/1\.([01]) ([1-9]\d\d)(?: (.*))?", re.ASCII)


class Malformed(WeaveError):
    """Not HTTP, or ambiguous."""


class Framing(NamedTuple):
    """What ends a body: its length, its last chunk, or the end of the stream."""

    length: int | None = 0
    """None: ended by something else."""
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
    """Of HTTP/1.x."""
    headers: Headers
    framing: Framing

    @property
    def keeps_alive(self) -> bool:
        return _keeps_alive(self.minor, self.headers)

    @property
    def waits_for_continue(self) -> bool:
        """Whether the client sends the body only after `100 Continue`."""
        return self.minor == 1 and (self.headers.get("Expect") or "").lower() == "100-continue"


class AnswerHead(NamedTuple):
    """Status line and header lines."""

    status: int
    reason: str
    minor: int
    headers: Headers
    framing: Framing

    @property
    def is_interim(self) -> bool:
        """Whether another head follows. After 101, HTTP is over."""
        return 100 <= self.status < 200 and self.status != 101

    @property
    def keeps_alive(self) -> bool:
        return _keeps_alive(self.minor, self.headers)


def find_end(data: bytes | bytearray, start: int = 0) -> int | None:
    """Position after the head and its empty line; None if it is incomplete."""
    match = _END.search(data, max(0, start - 3))
    return match.end() if match else None


def parse_request(head: bytes) -> RequestHead:
    """Raises Malformed with the reason."""
    first, headers = _split(head)
    match = _REQUEST.fullmatch(first)
    if match is None:
        raise Malformed(f"not a request line of HTTP/1: {_shown(first)}")
    framing = _announced(headers)
    if framing is not None and framing.is_chunked and match[3] == "0":
        raise Malformed("a chunked body in HTTP/1.0")
    return RequestHead(
        method=match[1], target=match[2], minor=int(match[3]), headers=headers, framing=framing or NO_BODY
    )


def parse_answer(head: bytes, *, method: str) -> AnswerHead:
    """method: of the request, because there is no body after HEAD."""
    first, headers = _split(head)
    match = _STATUS.fullmatch(first)
    if match is None:
        raise Malformed(f"not a status line of HTTP/1: {_shown(first)}")
    status = int(match[2])
    if method == "HEAD" or status < 200 or status in (204, 304):
        framing = NO_BODY
    else:
        framing = _announced(headers) or UNTIL_CLOSE
    return AnswerHead(
        status=status, reason=match[3] or "", minor=int(match[1]), headers=headers, framing=framing
    )


def _split(head: bytes) -> tuple[str, Headers]:
    first, *lines = head.decode("latin-1").replace("\r\n", "\n").rstrip("\n").split("\n")
    return first, Headers(tuple(map(_parse_line, lines)))


def _parse_line(line: str) -> tuple[str, str]:
    name, colon, value = line.partition(":")
    if not colon or not _TOKEN.fullmatch(name) or "\r" in value or "\0" in value:
        raise Malformed(f"not a header line: {_shown(line)}")
    return name, value.strip(" \t")


def _announced(headers: Headers) -> Framing | None:
    """The framing in the headers, if any."""
    codings = headers.get_all("Transfer-Encoding")
    lengths = headers.get_all("Content-Length")
    if codings:
        if [coding.lower() for coding in codings] != ["chunked"]:
            raise Malformed(f"unknown Transfer-Encoding: {_shown(', '.join(codings))}")
        if lengths:
            raise Malformed("both Transfer-Encoding and Content-Length")
        return CHUNKED
    if not lengths:
        return None
    text = lengths[0]
    if len(lengths) > 1 or not (text.isascii() and text.isdigit() and len(text) <= 18):
        raise Malformed(f"invalid Content-Length: {_shown(', '.join(lengths))}")
    return Framing(length=int(text))


def _keeps_alive(minor: int, headers: Headers) -> bool:
    options = {
        option.strip().lower() for value in headers.get_all("Connection") for option in value.split(",")
    }
    if "close" in options:
        return False
    return minor == 1 or "keep-alive" in options


def _shown(text: str) -> str:
    """Short and without control characters, for the log."""
    return repr(text if len(text) <= 60 else f"{text[:60]}...")


#: Of the line before a chunk, with extensions.
_LINE_LIMIT: Final = 4096
#: Bytes searched at a time for the end of a line; hardly any line is longer.
_WINDOW: Final = 32
#: Of all trailers of a body.
_TRAILER_LIMIT: Final = 65536
_HEX: Final = frozenset(b"0123456789abcdefABCDEF")


class BodyParser:
    """Says how many of the bytes it is given belong to a body, chunk lines and trailers included."""

    def __init__(self, framing: Framing, *, sink: Callable[[memoryview], None] | None = None) -> None:
        """sink: receives the content of the body, without chunk lines."""
        self._sink = sink
        self._is_chunked = framing.is_chunked
        self._left = framing.length
        """Bytes until the end of the body or chunk; None: until the stream ends."""
        self._line = bytearray()
        self._trailers = -1
        """Bytes of trailers so far; -1 before the last chunk."""
        self._awaits_chunk_end = False
        self.is_complete = framing.length == 0
        if self._is_chunked:
            self._left = 0

    def feed(self, data: memoryview) -> int:
        """Return how many of these bytes belong to the body: all, until it is complete.

        Raises Malformed for invalid chunks.
        """
        if self._is_chunked:
            return self._feed_chunks(data)
        if self._left is None:
            self._show(data)
            return len(data)
        taken = min(self._left, len(data))
        self._show(data[:taken])
        self._left -= taken
        self.is_complete = self._left == 0
        return taken

    def _feed_chunks(self, data: memoryview) -> int:
        at, size = 0, len(data)
        while at < size and not self.is_complete:
            if self._left:
                end = min(at + self._left, size)
                self._show(data[at:end])
                self._left -= end - at
                self._awaits_chunk_end = self._left == 0
                at = end
            else:
                at = self._take_line(data, at)
        return at

    def _take_line(self, data: memoryview, at: int) -> int:
        """Parse a line, or the next part of it, and return the position after it."""
        window = bytes(data[at : at + _WINDOW])
        end = window.find(b"\n") + 1
        self._line += window[: end or len(window)]
        if not end:
            if len(self._line) >= _LINE_LIMIT and self._trailers < 0:
                raise Malformed("the line before a chunk is too long")
            if len(self._line) > _TRAILER_LIMIT:
                raise Malformed("a line of the trailers is too long")
            return at + len(window)
        line = bytes(self._line).rstrip(b"\r\n")
        self._count_line(line, len(self._line))
        self._line.clear()
        return at + end

    def _count_line(self, line: bytes, size: int) -> None:
        if self._awaits_chunk_end:
            if line:
                raise Malformed("a chunk is longer than its line says")
            self._awaits_chunk_end = False
        elif self._trailers >= 0:
            self._trailers += size
            if self._trailers > _TRAILER_LIMIT:
                raise Malformed("too many trailers")
            self.is_complete = not line
        else:
            self._left = _parse_size(line)
            if self._left == 0:
                self._trailers = 0

    def _show(self, data: memoryview) -> None:
        if self._sink is not None:
            self._sink(data)


def _parse_size(line: bytes) -> int:
    digits = line.partition(b";")[0].strip(b" \t")
    if not digits or len(digits) > 15 or not _HEX.issuperset(digits):
        raise Malformed(f"not the size of a chunk: {line[:40]!r}")
    return int(digits, 16)


class TooLarge(Malformed):
    """A body above BODY_LIMIT."""


class Body:
    """Collects a body."""

    def __init__(self) -> None:
        self.data = bytearray()

    def add(self, data: memoryview) -> None:
        """Raises TooLarge."""
        if len(self.data) + len(data) > BODY_LIMIT:
            raise TooLarge(f"a body of more than {BODY_LIMIT} bytes")
        self.data += data


def write_request(wanted: Request, asked: RequestHead) -> bytes:
    """With a Content-Length, whatever the original framing was."""
    headers = _framed(wanted.headers, wanted.body, is_needed=asked.framing.length != 0)
    line = f"{wanted.method} {wanted.target.text} HTTP/1.{asked.minor}\r\n"
    return line.encode("latin-1") + join_headers(headers.lines) + b"\r\n" + wanted.body


def write_answer(answer: Answer, asked: RequestHead | None, *, closes: bool = False) -> bytes:
    """asked: the request, or None if it was invalid; closes: the connection ends after it."""
    has_body = answer.status >= 200 and answer.status not in (204, 304)
    # A response to HEAD has the length of the body that GET would return.
    is_shown = has_body and not (asked is not None and asked.method == "HEAD")
    headers = _framed(answer.headers, answer.body, is_needed=has_body) if is_shown else answer.headers
    if closes:
        headers = headers.with_line("Connection", "close")
    elif asked is not None and asked.minor == 0:
        headers = headers.with_line("Connection", "keep-alive")
    line = f"HTTP/1.1 {answer.status} {answer.reason or _phrase(answer.status)}\r\n"
    return line.encode("latin-1") + join_headers(headers.lines) + b"\r\n" + (answer.body if is_shown else b"")


def _framed(headers: Headers, body: bytes, *, is_needed: bool) -> Headers:
    bare = headers.without("Transfer-Encoding", "Content-Length", "Trailer")
    return bare.with_line("Content-Length", str(len(body))) if body or is_needed else bare


def _phrase(status: int) -> str:
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return "Unknown"
