"""The request to a helper container, sent through its stdin.

It may contain passwords, which `docker inspect` would show in a command line or environment. After it, each
byte is the number of a signal that the user's command received. The end of the stream means that this command
is gone: the helper then cleans up.

    length of the JSON, 4 bytes, big-endian
    {"words": ["launch", "host2"], "environment": {}, "input": "cHc=", "terminals": ["stderr"]}
"""

from __future__ import annotations

import base64
import json
import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.errors import UsageError

LENGTH: Final = struct.Struct(">I")
_LARGEST: Final = 1 << 24


@dataclass(frozen=True, slots=True, kw_only=True)
class HelperRequest:
    """A command to run on Docker's host as if it had been typed there."""

    words: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The user's variables; weave's other variables are unset."""
    input: bytes = field(default=b"", repr=False)
    """The command's standard input."""
    terminals: frozenset[str] = frozenset()
    """Which of `stdout` and `stderr` are terminals."""


def pack_request(request: HelperRequest) -> bytes:
    body = json.dumps(
        {
            "words": request.words,
            "environment": dict(request.environment),
            "input": base64.b64encode(request.input).decode(),
            "terminals": sorted(request.terminals),
        }
    ).encode()
    return LENGTH.pack(len(body)) + body


def read_request(read: Callable[[int], bytes]) -> HelperRequest:
    """Read exactly one request with `read(most)`. Raises UsageError."""
    size = LENGTH.unpack(_read_exactly(read, LENGTH.size))[0]
    if size > _LARGEST:
        raise UsageError("invalid request to the helper container")
    body = json.loads(_read_exactly(read, size))
    return HelperRequest(
        words=tuple(body["words"]),
        environment=body["environment"],
        input=base64.b64decode(body["input"]),
        terminals=frozenset(body["terminals"]),
    )


def _read_exactly(read: Callable[[int], bytes], count: int) -> bytes:
    found = b""
    while len(found) < count:
        more = read(count - len(found))
        if not more:
            raise UsageError("the command that started this helper container is gone")
        found += more
    return found
