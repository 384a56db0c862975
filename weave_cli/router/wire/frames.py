"""Splits a TCP stream into messages. Those of version 2 have a length prefix, those of version 1 are gob
messages.
"""

from __future__ import annotations

from typing import Final

from weave_cli.base.errors import RemoteProtocolError

#: Limit for messages in bytes (docs/protocol/mesh.md#introduction); version 1 has none of its own.
MAX_MESSAGE: Final = 10 * 1024 * 1024
#: Limit for features, which take a few hundred bytes. Until they arrive the remote is unknown, and there may
#: be many such connections at once.
MAX_FEATURES: Final = 64 * 1024
#: Limit for the message that proves the password in version 1; it may describe a whole mesh.
MAX_PROOF: Final = 256 * 1024


class ReceiveBuffer:
    """Bytes that were received but not yet taken."""

    def __init__(self) -> None:
        self._data = bytearray()
        self._at = 0

    def feed(self, data: bytes) -> None:
        # Drop taken bytes, in one move for many messages.
        if self._at:
            del self._data[: self._at]
            self._at = 0
        self._data += data

    def take(self, count: int) -> bytes | None:
        """Exactly `count` bytes; None until they have arrived."""
        end = self._at + count
        if end > len(self._data):
            return None
        piece = bytes(self._data[self._at : end])
        self._at = end
        return piece

    def take_message(self, limit: int = MAX_MESSAGE) -> bytes | None:
        """The next message without its length prefix. Raises RemoteProtocolError if it is too long."""
        if len(self._data) - self._at < 4:
            return None
        size = int.from_bytes(self._data[self._at : self._at + 4], "big")
        _check_size(size, limit)
        if len(self._data) - self._at < 4 + size:
            return None
        self._at += 4
        return self.take(size)

    def take_gob_message(self, limit: int = MAX_MESSAGE) -> bytes | None:
        """The next gob message with its length. Raises RemoteProtocolError."""
        if self._at == len(self._data):
            return None
        first = self._data[self._at]
        behind_count = self._at + 1
        size = first
        if first > 127:
            behind_count += 256 - first
            if behind_count - self._at > 9:
                raise RemoteProtocolError(f"message size of {256 - first} bytes")
            if behind_count > len(self._data):
                return None
            size = int.from_bytes(self._data[self._at + 1 : behind_count], "big")
        _check_size(size, limit)
        return self.take(behind_count - self._at + size)


def frame_message(message: bytes) -> bytes:
    return len(message).to_bytes(4, "big") + message


def _check_size(size: int, limit: int) -> None:
    if size > limit:
        raise RemoteProtocolError(f"message of {size} bytes exceeds the limit of {limit}")
