"""Test doubles for the router's persistent state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.router.ipam.address_pool import OwnedAddresses, SavedState
from weave_cli.router.ipam.journal import RingOnDisk, SqliteJournal
from weave_cli.router.ipam.ring import Ring
from weave_cli.store.database import Store


class MemoryStore:
    """The key-value part of Store, in memory."""

    def __init__(self) -> None:
        self.texts: dict[str, str] = {}

    def find_text(self, key: str) -> str | None:
        return self.texts.get(key)

    def save_text(self, key: str, text: str) -> None:
        self.texts[key] = text

    def commit_texts(self, texts: dict[str, str]) -> None:
        self.texts.update(texts)


class JournalStore(Store):
    """A real database with its allocator journal."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.journal = SqliteJournal(self)


@dataclass(frozen=True, slots=True)
class DiskCopy:
    """A snapshot of the disk. owned: owner, CIDR and is_container, by address."""

    ring: RingOnDisk = field(default_factory=RingOnDisk)
    owned: Mapping[int, tuple[str, Cidr, bool]] = field(default_factory=dict)
    fixed: Sequence[int] = ()


class RouterDisk:
    """An in-memory Journal that stores the ring by the real rules of RingOnDisk."""

    def __init__(self, us: PeerName) -> None:
        self._us = us
        self._written = DiskCopy()
        self._ring: Ring | None = None
        self._owned: dict[int, tuple[str, Cidr, bool]] = {}
        self._fixed: Sequence[int] = ()
        self._is_dirty = False

    def save_ring(self, ring: Ring) -> None:
        self._ring = ring
        self._is_dirty = True

    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        self._owned[cidr.address] = (ident, cidr, is_container)
        self._is_dirty = True

    def remove_owned(self, cidr: Cidr) -> None:
        self._owned.pop(cidr.address, None)
        self._is_dirty = True

    def save_fixed(self, addresses: Sequence[int]) -> None:
        self._fixed = addresses
        self._is_dirty = True

    def commit(self) -> None:
        """Write the queued changes."""
        if self._is_dirty:
            ring = (
                self._written.ring if self._ring is None else self._written.ring.after(self._ring, self._us)
            )
            self._written = DiskCopy(ring, dict(self._owned), self._fixed)
            self._ring, self._is_dirty = None, False

    def copy(self) -> DiskCopy:
        """The committed state."""
        return self._written

    def load(self, copy: DiskCopy) -> SavedState:
        """Restart from this snapshot; queued changes are lost."""
        self._written, self._ring, self._is_dirty = copy, None, False
        self._owned = dict(copy.owned)
        self._fixed = copy.fixed
        holdings: dict[str, OwnedAddresses] = {}
        for ident, cidr, is_container in copy.owned.values():
            holdings.setdefault(ident, OwnedAddresses(is_container)).cidrs.append(cidr)
        if copy.ring.whole is None:
            return SavedState(None, holdings, copy.fixed)
        entries = sorted(copy.ring.entries.values(), key=lambda entry: entry.token)
        return SavedState(Ring(copy.ring.whole, entries, copy.ring.seeds), holdings, copy.fixed)
