"""Remembers by their digests which complete states of neighbours have no news for us.

Decoding ten thousand names takes a hundred times as long as a digest.
"""

from __future__ import annotations

import hashlib
from typing import Final

#: So many digests are remembered, for states of at least this size.
_MAX: Final = 64
SHORTEST: Final = 256


class KnownStates:
    """Digests with the generation of the registry at which it had all of the state."""

    def __init__(self) -> None:
        self._held: dict[bytes, int] = {}

    def has(self, state: bytes, generation: int) -> bool:
        return self._held.get(_digest(state)) == generation

    def add(self, state: bytes, generation: int) -> None:
        """Remember that this state has no news until an entry changes."""
        self._held = {known: at for known, at in self._held.items() if at == generation}
        if len(self._held) < _MAX:
            self._held[_digest(state)] = generation


def _digest(state: bytes) -> bytes:
    return hashlib.sha256(state).digest()
