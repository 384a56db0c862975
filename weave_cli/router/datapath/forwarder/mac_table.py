"""Which MAC address is at which peer, learned from frames. No I/O.

An address is local if a frame from it was captured on our bridge, and remote if one came through the mesh.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.messages import MacForgotten, MacLearned

log = logging.getLogger(__name__)

#: Longer than hosts keep ARP entries.
MAC_LIFETIME_S: Final = 600.0
EXPIRY_INTERVAL_S: Final = 60.0
#: A captured frame from an address that was just seen at a peer is an echo: the two hosts are connected by
#: another layer 2 path. After this time, it means that the container has moved here. The time is short,
#: because a container that has moved is cut off until it ends.
ECHO_WINDOW_S: Final = 2.0
#: A container's location is reported again when it broadcasts, at most this often: the kernel may have
#: learned another location from a frame that this process never saw.
REMINDER_INTERVAL_S: Final = 1.0
#: Limits the memory that a peer can fill with forged source addresses.
MAX_MACS: Final = 65536


@dataclass(slots=True)
class _Entry:
    peer: PeerName
    seen_at: float
    reported_at: float


class MacTable:
    """Maps MAC addresses (6 bytes) to peers. Changes to remote addresses are returned as events."""

    def __init__(self, us: PeerName, vni: int) -> None:
        self._us = us
        self._vni = vni
        self._entries: dict[bytes, _Entry] = {}
        self._events: deque[MacLearned | MacForgotten] = deque()
        self._next_expiry: float | None = None
        self._has_overflowed = False

    def find(self, mac: bytes) -> PeerName | None:
        """The peer at which the address was seen last."""
        entry = self._entries.get(mac)
        return entry.peer if entry is not None else None

    def see_captured(self, mac: bytes, now: float) -> bool:
        """Learn a local address. Returns False if the frame is an echo of one that we injected."""
        entry = self._entries.get(mac)
        if entry is not None and entry.peer != self._us:
            if now - entry.seen_at < ECHO_WINDOW_S:
                return False
            self._events.append(MacForgotten(mac=mac, vni=self._vni))
        self._put(mac, self._us, now)
        return True

    def see_received(self, mac: bytes, peer: PeerName, now: float, *, is_broadcast: bool = False) -> None:
        """Learn an address from a frame that `peer` captured."""
        entry = self._entries.get(mac)
        if entry is None or entry.peer != peer:
            if self._put(mac, peer, now):
                self._events.append(MacLearned(mac=mac, peer=peer, vni=self._vni))
            return
        entry.seen_at = now
        if is_broadcast and now - entry.reported_at >= REMINDER_INTERVAL_S:
            entry.reported_at = now
            self._events.append(MacLearned(mac=mac, peer=peer, vni=self._vni))

    def withdraw(self, mac: bytes, peer: PeerName) -> None:
        """Forget the address if it is at `peer`, which may be the local peer."""
        if self.find(mac) == peer:
            self._forget([mac])

    def keep(self, peers: Container[PeerName]) -> None:
        self._forget(
            mac
            for mac, entry in list(self._entries.items())
            if entry.peer != self._us and entry.peer not in peers
        )

    def next_event(self) -> MacLearned | MacForgotten | None:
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
        """Store the address and return whether that succeeded. Group addresses are not valid sources."""
        if mac[0] & 1:
            return False
        if len(self._entries) >= MAX_MACS and mac not in self._entries:
            if not self._has_overflowed:
                log.warning("MAC table is full (%d entries): flooding frames to new addresses", MAX_MACS)
            self._has_overflowed = True
            return False
        self._entries[mac] = _Entry(peer, now, now)
        if self._next_expiry is None:
            self._next_expiry = now + EXPIRY_INTERVAL_S
        return True

    def _forget(self, macs: Iterable[bytes]) -> None:
        for mac in macs:
            if self._entries.pop(mac).peer != self._us:
                self._events.append(MacForgotten(mac=mac, vni=self._vni))
