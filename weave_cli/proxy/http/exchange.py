"""What connects the relaying of API calls with the code that changes some of them. No I/O.

The relay does not know any call. For each request, it asks a Rewriter for an Exchange, by method and path;
without one, the request passes unchanged.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import parse_qs, urlsplit

from weave_cli.base.errors import WeaveError

#: Largest body that can be changed, in bytes. Larger requests get status 413, larger answers pass unchanged.
#: A container that publishes all ports takes 8 MB, and 25 MB in the answer to `docker inspect`.
BODY_LIMIT: Final = 64 * 2**20

_VERSION = re.compile(r"/v(\d+\.\d+)(?=/)", re.ASCII)


@dataclass(frozen=True, slots=True)
class Headers:
    """Header lines in their order, with names as they were sent."""

    lines: tuple[tuple[str, str], ...] = ()

    def get(self, name: str) -> str | None:
        """The first value of that name, ignoring case."""
        return next((value for key, value in self.lines if key.lower() == name.lower()), None)

    def get_all(self, name: str) -> list[str]:
        return [value for key, value in self.lines if key.lower() == name.lower()]

    def without(self, *names: str) -> Headers:
        dropped = {name.lower() for name in names}
        return Headers(tuple(line for line in self.lines if line[0].lower() not in dropped))

    def with_line(self, name: str, value: str) -> Headers:
        """Replaces other lines of that name."""
        return Headers((*self.without(name).lines, (name, value)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The target of a request line."""

    text: str
    """As it was sent, query included."""
    version: str | None
    """API version in the path, such as `1.41`; None: unversioned."""
    path: str
    """Without version and query, percent signs as sent: `/containers/web/start`."""
    query: str

    def parameter(self, name: str) -> str | None:
        values = parse_qs(self.query, keep_blank_values=True).get(name)
        return values[0] if values else None


def parse_target(text: str) -> Target:
    """Parse `/v1.41/x?y` or `http://host/v1.41/x?y`; raises ValueError for an invalid host."""
    if not text.startswith("/"):
        parts = urlsplit(text)
        path, query = parts.path or "/", parts.query
    else:
        path, _, query = text.partition("?")
    match = _VERSION.match(path)
    return Target(
        text=text,
        version=match[1] if match else None,
        path=path[match.end() :] if match else path,
        query=query,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A request with its whole body, without the coding that it travelled in.

    Lines about length and coding of the body are made anew from `body`; a change of it changes them.
    """

    method: str
    target: Target
    headers: Headers
    body: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """Docker's answer with its whole body, or ours in its place."""

    status: int
    reason: str = ""
    headers: Headers = field(default_factory=Headers)
    body: bytes = b""


class Refusal(Exception):
    """Raised by an Exchange. The client gets the message as one of Docker's errors."""

    def __init__(self, message: str, *, status: int = 500) -> None:
        super().__init__(message)
        self.status = status


def error_answer(status: int, message: str) -> Answer:
    """In the format of Docker's errors, including the line feed."""
    return Answer(
        status=status,
        headers=Headers((("Content-Type", "application/json"),)),
        body=json.dumps({"message": message}).encode() + b"\n",
    )


class Exchange:
    """One call that may be changed. Its methods are called in this order, each at most once.

    Exceptions other than Refusal are bugs: they are logged, and the client gets status 500.
    """

    @property
    def holds_answer(self) -> bool:
        """Whether `conclude` gets the answer; read after `prepare`.

        Streams and upgraded connections pass unchanged in any case.
        """
        return False

    async def prepare(self, request: Request) -> Request:
        """Return the request to send to Docker. May take long. Raises Refusal to answer without Docker."""
        return request

    async def conclude(self, answer: Answer) -> Answer:
        """Return the answer for the client. Raises Refusal to answer with an error."""
        return answer

    async def close(self) -> None:
        """Always called, however the call ended."""


class Rewriter:
    """Changes some of the calls; this one changes none."""

    def wants(self, method: str, target: Target) -> Exchange | None:
        """Return an exchange if this call is to be changed. Must not block."""
        return None

    async def run(self) -> None:
        """Work in the background, such as following Docker's events. Restarted if it ends.

        Calls may come before it is ready.
        """

    async def close(self) -> None:
        """Called at the end, after the last call."""


def join_headers(lines: Iterable[tuple[str, str]]) -> bytes:
    """The lines as bytes, each with its line end."""
    return "".join(f"{name}: {value}\r\n" for name, value in lines).encode("latin-1")


_ENDS = (".", "?", "!", ":")


def describe(problem: WeaveError) -> str:
    """The message and the hint, as sentences."""
    if problem.hint is None:
        return problem.message
    stop = "" if problem.message.endswith(_ENDS) else "."
    return f"{problem.message}{stop} {problem.hint}"
