"""The allocator's journal in the router's database: the peer name, the ring, used and fixed addresses.

The name and the ring also have a copy outside SQLite: see share_copy.py.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.base.secret_files import RESTORED_FILE, SHARE_FILE
from weave_cli.net.addresses import Cidr, Range, format_address, parse_address
from weave_cli.router.ipam.address_pool import OwnedAddresses, SavedState
from weave_cli.router.ipam.operations import is_anonymous_owner
from weave_cli.router.ipam.ring import VERSIONS_AHEAD, Entry, Ring, later_version
from weave_cli.router.ipam.share_copy import ShareCopy, read_copy, remove_copy, write_copy
from weave_cli.store.database import Statement, Store
from weave_cli.store.schema import SAVE_TEXT

log = logging.getLogger(__name__)

_GENERATION_KEY: Final = "share_generation"
_LEASE_KEY: Final = "lease"
#: Addresses that were used as fixed ones, oldest first, separated by spaces.
_FIXED_KEY: Final = "fixed_addresses"
#: Set in a backup, and kept after its restoration until the ring is known to be current.
_BACKUP_KEY: Final = "is_backup"

#: The whole range, the peers that first divided it, and the ranges that this host owns.
Share = tuple[Range, tuple[PeerName, ...], list[Range]]


class SqliteJournal:
    """Stores the ring, the allocations and the leases in the router's database.

    Implements Journal and LeaseStore. `Store.commit` writes its changes together with all others.

    Create at most one per Store. Raises StoreError.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._us: PeerName | None = None
        #: The ring to write with the next commit.
        self._ring: Ring | None = None
        self._ring_on_disk = RingOnDisk()
        #: The stored ring and the copy that become current if the commit in progress succeeds.
        self._prepared: tuple[RingOnDisk, ShareCopy | None] | None = None
        self._next_position = 0
        #: The used addresses that backups include.
        self._backed_up: set[int] = set()
        self._copy_path = store.path.with_name(SHARE_FILE)
        #: Our share according to the copy; None if the copy is missing or outdated.
        self._copied_share: Share | None = None
        self.is_new = store.is_new
        """Whether there was neither a database nor a copy to restore it from."""
        store.add_commit_hook(self)
        self._restore_from_copy()
        self._adopt_archive()

    def peer_name(self) -> PeerName | None:
        """The name from an earlier run; None on a new host."""
        number = self._store.find_number("peer_name")
        return None if number is None else PeerName(number)

    def save_peer_name(self, name: PeerName) -> None:
        """Commit our name. If it has changed, the ring and the addresses of the old name are deleted."""
        self._us = name
        stored_name = self.peer_name()
        if stored_name == name:
            return
        if stored_name is not None:
            for table in ("ring_entry", "seed", "owned"):
                self._store.queue(f"DELETE FROM {table}")
            self._store.queue("DELETE FROM meta WHERE key IN ('ring_start', 'ring_end')")
            self._ring_on_disk = RingOnDisk()
            remove_copy(self._copy_path)
            self._copied_share = None
        self._store.save_text("peer_name", str(int(name)))
        self._store.commit()

    def load(self) -> SavedState:
        start, end = self._store.find_number("ring_start"), self._store.find_number("ring_end")
        if start is None or end is None:
            return SavedState(None, self._holdings(), self._load_fixed())
        rows = self._store.query("SELECT token, peer, version, free FROM ring_entry ORDER BY token")
        entries = [
            Entry(token=token, peer=PeerName(peer), version=version, free=free)
            for token, peer, version, free in rows
        ]
        seeds = tuple(PeerName(row[0]) for row in self._store.query("SELECT peer FROM seed ORDER BY peer"))
        self._ring_on_disk = RingOnDisk(Range(start, end), seeds, {entry.token: entry for entry in entries})
        ring = Ring(Range(start, end), entries, seeds)
        if self._us is not None and self._ring is None and _find_share(ring, self._us) != self._copied_share:
            # The copy is missing or outdated. The next commit writes it.
            self._ring = ring
            self._copied_share = None
        return SavedState(ring, self._holdings(), self._load_fixed(), self.is_restored())

    def save_ring(self, ring: Ring) -> None:
        """Queue the ring. It changes with every address, so the statements are computed at commit time."""
        self._ring = ring

    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        self._queue_owned(
            "INSERT OR REPLACE INTO owned VALUES (?, ?, ?, ?, ?)",
            cidr.address,
            cidr.prefix_len,
            ident,
            is_container,
            self._next_position,
            is_backed_up=_is_backed_up(ident, is_container),
        )
        self._next_position += 1

    def remove_owned(self, cidr: Cidr) -> None:
        self._queue_owned("DELETE FROM owned WHERE address = ?", cidr.address, is_backed_up=False)

    def _queue_owned(self, sql: str, address: int, *values: object, is_backed_up: bool) -> None:
        """Queue a change to an address. `is_backed_up` applies to the time after it."""
        if is_backed_up or address in self._backed_up:
            self._store.queue(sql, address, *values)
        else:
            self._store.queue_transient(sql, address, *values)
        if is_backed_up:
            self._backed_up.add(address)
        else:
            self._backed_up.discard(address)

    def plan_backup(self) -> list[Statement]:
        """The statements that turn a copy of the database into a backup.

        Containers claim their addresses again. An outdated record would let one start with an address that
        another host has got since.
        """
        rows = self._store.query("SELECT address, ident, is_container FROM owned")
        dropped = (address for address, ident, is_container in rows if not _is_backed_up(ident, is_container))
        deletions = (("DELETE FROM owned WHERE address = ?", (address,)) for address in dropped)
        return [(SAVE_TEXT, (_BACKUP_KEY, "yes")), *deletions]

    def is_restored(self) -> bool:
        """Whether the ring is from a backup, so that our ranges may have gone to other hosts since."""
        return self._store.find_text(_BACKUP_KEY) is not None

    def end_restoration(self) -> None:
        self._store.queue("DELETE FROM meta WHERE key = ?", _BACKUP_KEY)

    def save_fixed(self, addresses: Sequence[int]) -> None:
        self._store.save_text(_FIXED_KEY, " ".join(map(format_address, addresses)))

    def _load_fixed(self) -> tuple[int, ...]:
        try:
            return tuple(map(parse_address, (self._store.find_text(_FIXED_KEY) or "").split()))
        except UsageError as error:
            log.warning("ignoring the stored fixed addresses: %s", error)
            return ()

    def load_leases(self) -> list[bytes]:
        rows = self._store.query("SELECT value FROM meta WHERE key LIKE ?", f"{_LEASE_KEY} %")
        return [bytes.fromhex(value) for (value,) in rows]

    def save_lease(self, host: PeerName, data: bytes | None) -> None:
        key = f"{_LEASE_KEY} {format_peer_name(host)}"
        if data is None:
            self._store.queue("DELETE FROM meta WHERE key = ?", key)
        else:
            self._store.save_text(key, data.hex())

    def before_commit(self) -> Sequence[Statement]:
        if self._ring is None:
            return ()
        ring_on_disk = self._ring_on_disk.after(self._ring, self._us)
        statements = list(ring_on_disk.statements_since(self._ring_on_disk))
        copy = self._make_copy(ring_on_disk) if statements or self._copied_share is None else None
        if copy is not None:
            statements.append((SAVE_TEXT, (_GENERATION_KEY, str(copy.generation))))
        self._prepared = (ring_on_disk, copy)
        return statements

    def after_commit(self) -> None:
        if self._prepared is None:
            return
        self._ring_on_disk, copy = self._prepared
        self._ring = self._prepared = None
        if copy is not None:
            write_copy(self._copy_path, copy)
            self._copied_share = _find_share(copy.ring, copy.name)

    def _adopt_archive(self) -> None:
        """Turn files that a launch has taken from an archive into a backup. They may be of any age."""
        marker = self._store.path.with_name(RESTORED_FILE)
        if not marker.exists():
            return
        for sql, values in self.plan_backup():
            self._store.queue(sql, *values)
        self._store.commit()
        try:
            marker.unlink()
        except OSError as error:
            raise StoreError(f"cannot remove {marker}: {error.strerror or error}") from error

    def _restore_from_copy(self) -> None:
        """Restore the name and the ring from the copy if the database has lost changes to them."""
        copy = read_copy(self._copy_path)
        if copy is None or copy.generation < (generation := self._read_generation()):
            return
        self._copied_share = _find_share(copy.ring, copy.name)
        if copy.generation == generation:
            return
        log.warning(
            "%s has lost data: restoring this host's share of the range from a copy", self._store.path
        )
        if self.peer_name() != copy.name:
            self._store.queue("DELETE FROM owned")
        self._store.queue("DELETE FROM ring_entry")
        self._store.queue("DELETE FROM seed")
        for sql, values in RingOnDisk().after(copy.ring, None).statements_since(RingOnDisk()):
            self._store.queue(sql, *values)
        self._store.save_text("peer_name", str(int(copy.name)))
        self._store.save_text(_GENERATION_KEY, str(copy.generation))
        self._store.commit()
        self.is_new = False

    def _read_generation(self) -> int:
        return self._store.find_number(_GENERATION_KEY) or 0

    def _make_copy(self, stored: RingOnDisk) -> ShareCopy | None:
        """The next copy; None if our share has not changed."""
        if self._us is None or stored.whole is None:
            return None
        entries = sorted(stored.entries.values(), key=lambda entry: entry.token)
        ring = Ring(stored.whole, entries, stored.seeds)
        if _find_share(ring, self._us) == self._copied_share:
            return None
        return ShareCopy(self._read_generation() + 1, self._us, ring)

    def _holdings(self) -> dict[str, OwnedAddresses]:
        """Owners and their addresses, in the order in which they were allocated."""
        holdings: dict[str, OwnedAddresses] = {}
        rows = self._store.query(
            "SELECT ident, address, prefix_len, is_container FROM owned ORDER BY position"
        )
        self._next_position = 1 + self._store.query("SELECT ifnull(max(position), 0) FROM owned")[0][0]
        for ident, address, prefix_len, is_container in rows:
            holding = holdings.setdefault(ident, OwnedAddresses(bool(is_container)))
            holding.cidrs.append(Cidr(address, prefix_len))
            if _is_backed_up(ident, is_container):
                self._backed_up.add(address)
        return holdings


def _is_backed_up(ident: str, is_container: bool) -> bool:
    return not is_container and not is_anonymous_owner(ident)


def _find_share(ring: Ring, us: PeerName) -> Share:
    return ring.whole, ring.seeds, ring.owned_by(us)


@dataclass(frozen=True, slots=True)
class RingOnDisk:
    """The stored ring, with its entries by token, and the statements that update it.

    Every allocation raises the version of a ring entry. The versions of our own entries are stored ahead,
    which saves nearly all of these writes: after a restart, our version is never lower than one that other
    peers have seen, and the free addresses are recounted.
    """

    whole: Range | None = None
    seeds: tuple[PeerName, ...] = ()
    entries: Mapping[int, Entry] = field(default_factory=dict)

    def after(self, ring: Ring, us: PeerName | None) -> RingOnDisk:
        """The stored state after writing `ring`. Our entries stay unchanged while they are ahead."""
        entries = {}
        is_same_division = ring.seeds == self.seeds
        for entry in ring.entries:
            stored = self.entries.get(entry.token) if is_same_division else None
            if entry.peer != us:
                entries[entry.token] = entry
            elif stored and stored.peer == us and entry.version <= stored.version:
                entries[entry.token] = stored
            else:
                entries[entry.token] = replace(entry, version=later_version(entry.version, VERSIONS_AHEAD))
        return RingOnDisk(ring.whole, ring.seeds, entries)

    def statements_since(self, before: RingOnDisk) -> Iterator[Statement]:
        """Statements that turn the earlier state into this one."""
        if self.whole is not None and self.whole != before.whole:
            for key, value in (("ring_start", self.whole.start), ("ring_end", self.whole.end)):
                yield SAVE_TEXT, (key, str(value))
        if self.seeds != before.seeds:
            yield "DELETE FROM seed", ()
            for seed in self.seeds:
                yield "INSERT INTO seed VALUES (?)", (seed,)
        for token in before.entries.keys() - self.entries.keys():
            yield "DELETE FROM ring_entry WHERE token = ?", (token,)
        for token, entry in self.entries.items():
            stored = before.entries.get(token)
            # This runs for each allocation, and nearly all entries are the same objects as last time.
            if stored is not entry and stored != entry:
                values = (entry.token, entry.peer, entry.version, entry.free)
                yield "INSERT OR REPLACE INTO ring_entry VALUES (?, ?, ?, ?)", values
