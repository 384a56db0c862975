"""The request to a helper container, sent through its stdin.

It may contain passwords, which `docker inspect` would show in a command line or environment. Each byte after
the request is the number of a signal that the user's command received. At the end of the stream, that command
has exited, and the helper cleans up.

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

_LENGTH: Final = struct.Struct(">I")
_MAX_BYTES: Final = 1 << 24


@dataclass(frozen=True, slots=True, kw_only=True)
class HelperRequest:
    """A command to run on Docker's host as if it had been typed there."""

    arguments: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The user's variables; weave's other variables are unset."""
    input: bytes = field(default=b"", repr=False)
    """The command's standard input."""
    terminals: frozenset[str] = frozenset()
    """Which of `stdout` and `stderr` are terminals."""


def pack_request(request: HelperRequest) -> bytes:
    body = json.dumps(
        {
            "words": request.arguments,
            "environment": dict(request.environment),
            "input": base64.b64encode(request.input).decode(),
            "terminals": sorted(request.terminals),
        }
    ).encode()
    return _LENGTH.pack(len(body)) + body


def read_request(read: Callable[[int], bytes]) -> HelperRequest:
    """Read exactly one request with `read(max_bytes)`. Raises UsageError."""
    size = _LENGTH.unpack(_read_exactly(read, _LENGTH.size))[0]
    if size > _MAX_BYTES:
        raise UsageError("invalid request to the helper container")
    body = json.loads(_read_exactly(read, size))
    return HelperRequest(
        arguments=tuple(body["words"]),
        environment=body["environment"],
        input=base64.b64decode(body["input"]),
        terminals=frozenset(body["terminals"]),
    )


def _read_exactly(read: Callable[[int], bytes], count: int) -> bytes:
    data = b""
    while len(data) < count:
        chunk = read(count - len(data))
        if not chunk:
            raise UsageError("the command that started this helper container is gone")
        data += chunk
    return data
