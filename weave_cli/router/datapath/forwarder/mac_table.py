"""Which MAC address is at which peer, learned from frames. No I/O.

An address is here if a frame from it was captured on our bridge, and at a peer if its frame came through the
mesh.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import Final

from weave_cli.base.names import PeerName

log = logging.getLogger(__name__)

#: Longer than hosts keep ARP entries.
MAC_LIFETIME_S: Final = 600.0
EXPIRY_INTERVAL_S: Final = 60.0
#: A captured frame from an address that was just seen at a peer is an echo of that frame: both hosts are
#: connected by another layer 2 path. Later than this, the container has moved here.
ECHO_WINDOW_S: Final = 2.0
#: The location of a container is reported again when it broadcasts, at most this often: the kernel may have
#: learned another one from a frame that never passed here.
REMINDER_INTERVAL_S: Final = 1.0
#: Limits the memory that a peer can fill with frames from invented addresses.
LARGEST_TABLE: Final = 65536


@dataclass(frozen=True, slots=True)
class MacFound:
    """The address is at this other peer. It was unknown or elsewhere before, or has broadcast again."""

    mac: bytes
    peer: PeerName


@dataclass(frozen=True, slots=True)
class MacLost:
    """The address is no longer at another peer: it expired, moved here, or its peer is gone."""

    mac: bytes


@dataclass(slots=True)
class _Entry:
    peer: PeerName
    seen_at: float
    told_at: float


class MacTable:
    """MAC addresses (6 bytes) and their peers. Changes at other peers are returned as events."""

    def __init__(self, us: PeerName) -> None:
        self._us = us
        self._entries: dict[bytes, _Entry] = {}
        self._events: deque[MacFound | MacLost] = deque()
        self._next_expiry: float | None = None
        self._has_overflowed = False

    def find(self, mac: bytes) -> PeerName | None:
        """The peer at which the address was seen last."""
        entry = self._entries.get(mac)
        return entry.peer if entry is not None else None

    def see_captured(self, mac: bytes, now: float) -> bool:
        """A frame from this address was captured here; False if it is an echo of a frame that we injected."""
        entry = self._entries.get(mac)
        if entry is not None and entry.peer != self._us:
            if now - entry.seen_at < ECHO_WINDOW_S:
                return False
            self._events.append(MacLost(mac))
        self._put(mac, self._us, now)
        return True

    def see_received(self, mac: bytes, peer: PeerName, now: float, *, is_broadcast: bool = False) -> None:
        """A frame from this address arrived, captured by that peer."""
        entry = self._entries.get(mac)
        if entry is None or entry.peer != peer:
            if self._put(mac, peer, now):
                self._events.append(MacFound(mac, peer))
            return
        entry.seen_at = now
        if is_broadcast and now - entry.told_at >= REMINDER_INTERVAL_S:
            entry.told_at = now
            self._events.append(MacFound(mac, peer))

    def withdraw(self, mac: bytes, peer: PeerName) -> None:
        """The address is no longer at that peer, who may be us; if it is elsewhere, nothing changes."""
        if self.find(mac) == peer:
            self._forget([mac])

    def keep(self, peers: Container[PeerName]) -> None:
        self._forget(
            mac
            for mac, entry in list(self._entries.items())
            if entry.peer != self._us and entry.peer not in peers
        )

    def next_event(self) -> MacFound | MacLost | None:
        """The next change, or None."""
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float | None:
        return self._next_expiry

    def on_wake(self, now: float) -> None:
        """Forget addresses that have not been seen for ten minutes."""
        if self._next_expiry is None or now < self._next_expiry:
            return
        self._forget(
            mac for mac, entry in list(self._entries.items()) if now - entry.seen_at >= MAC_LIFETIME_S
        )
        self._next_expiry = now + EXPIRY_INTERVAL_S if self._entries else None
        self._has_overflowed = False

    def __len__(self) -> int:
        return len(self._entries)

    def _put(self, mac: bytes, peer: PeerName, now: float) -> bool:
        """Whether the address is in the table now. Group addresses are no valid sources."""
        if mac[0] & 1:
            return False
        if len(self._entries) >= LARGEST_TABLE and mac not in self._entries:
            if not self._has_overflowed:
                log.warning("%d MAC addresses are known: frames to others are flooded", LARGEST_TABLE)
            self._has_overflowed = True
            return False
        self._entries[mac] = _Entry(peer, now, now)
        if self._next_expiry is None:
            self._next_expiry = now + EXPIRY_INTERVAL_S
        return True

    def _forget(self, macs: Iterable[bytes]) -> None:
        for mac in macs:
            if self._entries.pop(mac).peer != self._us:
                self._events.append(MacLost(mac))
