"""The frames between `weave forward` and its relay."""

from __future__ import annotations

from contextlib import suppress

from weave_cli.base.errors import UsageError
from weave_cli.cli.forward import frames
from weave_cli.cli.forward.frames import Destination, Frame, FrameDecoder, FrameError, Kind


def seeds() -> list[bytes]:
    return [
        Frame(Kind.OPEN, 1).encode() + Frame(Kind.DATA, 1, b"text").encode(),
        Frame(Kind.CREDIT, 1, frames.encode_count(5)).encode(),
        Frame(Kind.FAILED, 0, frames.encode_error(UsageError("message", hint="hint"))).encode(),
        Frame(Kind.READY, 0, frames.encode_destination(Destination("shop", ("10.48.0.2",)))).encode(),
    ]


def check(data: bytes) -> None:
    try:
        received = FrameDecoder().receive(data)
    except FrameError:
        return
    assert data.startswith(b"".join(frame.encode() for frame in received))
    for frame in received:
        for decode in (frames.decode_count, frames.decode_error, frames.decode_destination):
            with suppress(FrameError):
                decode(frame.payload)
