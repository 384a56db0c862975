"""The frames that `weave forward` and its relay exchange. No I/O.

kind (1 byte), connection number (4 bytes), length (4 bytes), payload; numbers are big-endian
"""

from __future__ import annotations

import json
import struct
from enum import IntEnum
from typing import Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError

MAX_PAYLOAD: Final = 1 << 16
#: Bytes that one side may send on a connection before the other has passed them on.
WINDOW: Final = 1 << 20
PING_INTERVAL_S: Final = 15.0
#: Our containers exit after this long without input. Their stdin stays open if a laptop sleeps or loses its
#: network, and if Docker restarts with live-restore.
SILENCE_LIMIT_S: Final = 8 * PING_INTERVAL_S

_HEADER: Final = struct.Struct(">BII")
_COUNT: Final = struct.Struct(">I")


class Kind(IntEnum):
    OPEN = 1
    """To the relay: connect to the target."""
    DATA = 2
    CREDIT = 3
    """This many bytes were passed on, so as many more may be sent."""
    EOF = 4
    """No more data follows in this direction."""
    RESET = 5
    """The connection is aborted. The payload is an error if it could not be opened."""
    READY = 6
    """From the relay, once: the payload is a Destination."""
    FAILED = 7
    """From the relay, before it exits: the payload is an error."""
    PING = 8
    """To the relay: the command is still running."""


class Frame(NamedTuple):
    kind: Kind
    number: int = 0
    payload: bytes = b""

    def encode(self) -> bytes:
        return _HEADER.pack(self.kind, self.number, len(self.payload)) + self.payload


class RelayRequest(NamedTuple):
    """The words of the helper request that precedes the frames. Options that were not given are empty."""

    name: str
    port: str
    network: str
    address_spec: str
    image: str
    """The image of the endpoint container."""


class Destination(NamedTuple):
    """Where connections go, in order of preference. `network` is empty if the relay is attached."""

    network: str
    addresses: tuple[str, ...]


class FrameError(DockerError):
    """The other side violated the protocol."""

    def __init__(self, reason: str) -> None:
        super().__init__(
            f"invalid data between 'weave forward' and its helper container: {reason}",
            hint="Run 'weave setup' on the Docker host, with the same version of weave.",
        )


class FrameDecoder:
    """Splits a byte stream into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def receive(self, data: bytes) -> list[Frame]:
        """Return the frames that are now complete. Raises FrameError."""
        self._buffer += data
        frames = []
        while len(self._buffer) >= _HEADER.size:
            kind, number, length = _HEADER.unpack_from(self._buffer)
            if not min(Kind) <= kind <= max(Kind) or length > MAX_PAYLOAD:
                raise FrameError(f"frame of kind {kind} with {length} bytes")
            end = _HEADER.size + length
            if len(self._buffer) < end:
                break
            frames.append(Frame(Kind(kind), number, bytes(self._buffer[_HEADER.size : end])))
            del self._buffer[:end]
        return frames


def encode_count(count: int) -> bytes:
    return _COUNT.pack(count)


def decode_count(payload: bytes) -> int:
    """Decode a frame payload that holds a count. Raises FrameError."""
    if len(payload) != _COUNT.size:
        raise FrameError(f"credit of {len(payload)} bytes")
    return int(_COUNT.unpack(payload)[0])


def encode_error(error: WeaveError) -> bytes:
    return json.dumps([error.code, error.message[:2000], (error.hint or "")[:2000]]).encode()


def decode_error(payload: bytes) -> WeaveError:
    """Decode a frame payload that holds an error. Raises FrameError."""
    fields = _decode_texts(payload)
    if len(fields) != 3:
        raise FrameError("incomplete error")
    code, message, hint = fields
    known = next((known for known in Code if known == code), Code.DOCKER)
    return WeaveError(message, hint=hint or None, code=known)


def encode_destination(destination: Destination) -> bytes:
    return json.dumps([destination.network, *destination.addresses[:1000]]).encode()


def decode_destination(payload: bytes) -> Destination:
    """Decode a frame payload that holds a destination. Raises FrameError."""
    fields = _decode_texts(payload)
    if len(fields) < 2:
        raise FrameError("destination without an address")
    return Destination(fields[0], tuple(fields[1:]))


def _decode_texts(payload: bytes) -> list[str]:
    """Decode a frame payload that holds a list of texts.

    The texts are escaped, because they may contain names from other hosts.
    """
    try:
        fields = Json.parse(payload).texts()
    except JsonSyntaxError:
        raise FrameError("payload is not valid JSON") from None
    except JsonError:
        raise FrameError("payload is not a list of strings") from None
    return [escape_line(field) for field in fields]
