"""Keeps names whose peer is not in the topology, for some seconds.

Names and topology travel separately, so names may arrive first. Go routers drop them and wait up to half a
minute for the next periodic gossip.

A peer may also leave the topology for a moment, if the news that it lost a neighbour travels faster than the
news that it found another one. Nobody would send its names again then, as nobody else lost sight of it. So
they are kept until the periodic gossip would bring them. If they are outdated, the peer corrects them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.dns.registry.entries import Entry, Identity

#: How long names of unknown peers are kept, and those of peers that left.
KEPT_S: Final = 10.0
KEPT_AFTER_LEAVING_S: Final = 30.0
_LOOK_AGAIN_S: Final = 0.5
_MAX: Final = 1 << 14


class PendingEntries:
    """Entries whose origin is unknown. `look_at` is when to call `take` again; None means never."""

    def __init__(self) -> None:
        self.look_at: float | None = None
        self._entries: dict[Identity, Entry] = {}
        self._until = 0.0

    def keep(self, entries: Iterable[Entry], now: float, *, for_s: float = KEPT_S) -> None:
        """Keep entries for at least this long, each in its newest state."""
        for entry in entries:
            known = self._entries.get(entry.identity)
            if known is None and len(self._entries) >= _MAX:
                return
            if known is None or known.is_overruled_by(entry):
                self._entries[entry.identity] = entry
            self._until = max(self._until, now + for_s)
            if self.look_at is None:
                self.look_at = now + _LOOK_AGAIN_S

    def take(self, is_known: Callable[[PeerName], bool], now: float) -> list[Entry]:
        """Remove and return those whose origin became known; the others stay until their time is over."""
        met = [entry for entry in self._entries.values() if is_known(entry.origin)]
        for entry in met:
            del self._entries[entry.identity]
        if now >= self._until:
            self._entries.clear()
        self.look_at = now + _LOOK_AGAIN_S if self._entries else None
        return met

    def set_back(self, by_s: float) -> None:
        self._until -= by_s
        if self.look_at is not None:
            self.look_at -= by_s
