"""The router's database: a SQLite file with everything that it needs after a restart or power failure.

It has the peer name, the address ring, addresses in use, and targets. WAL with synchronous=FULL: what was
committed is on the disk. Changes are noted, and written together by `commit`. Name and ring also have a copy
outside SQLite: see share_copy.py.
"""

from __future__ import annotations

import logging
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from weave_cli.base.errors import StoreError
from weave_cli.base.names import PeerName
from weave_cli.daemon.sqlite_wal import reserve_log
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import OwnedAddresses, SavedState
from weave_cli.router.ipam.ring import VERSIONS_AHEAD, Entry, Ring, later_version
from weave_cli.router.store.disk import find_storage_problem
from weave_cli.router.store.share_copy import ShareCopy, read_copy, remove_copy, write_copy
from weave_cli.router_api.report.storage import Storage

log = logging.getLogger(__name__)

_VERSION: Final = 1
_GENERATION_KEY: Final = "share_generation"
_SCHEMA: Final = """
CREATE TABLE meta (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE ring_entry (
    token INTEGER PRIMARY KEY, peer INTEGER NOT NULL, version INTEGER NOT NULL, free INTEGER NOT NULL
);
CREATE TABLE seed (peer INTEGER PRIMARY KEY);
CREATE TABLE owned (
    address INTEGER PRIMARY KEY,
    prefix_len INTEGER NOT NULL,
    ident TEXT NOT NULL,
    is_container INTEGER NOT NULL,
    position INTEGER NOT NULL
);
CREATE TABLE target (position INTEGER PRIMARY KEY, peer TEXT NOT NULL);
"""
_SAVE_TEXT: Final = "INSERT OR REPLACE INTO meta VALUES (?, ?)"

_MOVE_AWAY: Final = "Move the file away; the router then recovers the addresses of running containers."
#: What to do about errors of SQLite, by words in their messages.
_ADVICE: Final = {
    "not a database": _MOVE_AWAY,
    "malformed": _MOVE_AWAY,
    "no such table": _MOVE_AWAY,
    "no such column": _MOVE_AWAY,
    "invalid literal": _MOVE_AWAY,
    "disk is full": "Free some space on the disk that Docker keeps volumes on.",
    "database is locked": "Another router uses it: see `docker ps`.",
}


class Store:
    """The open database; raises StoreError that names the file and what to do.

    Saving only notes a change; reading returns what was committed. If a commit fails, the noted changes are
    kept for the next one, so no address is given out that is not on the disk.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._us: PeerName | None = None
        self._notes: list[Statement] = []
        self._ring: Ring | None = None
        self._ring_on_disk = RingOnDisk()
        self._next_position = 0
        self._write_error = ""
        self._copy_path = path.with_name("share.json")
        #: What the copy says of our share; None if it is missing or outdated.
        self._copied_share: Share | None = None
        self.is_new = False
        """There was no earlier database, and no copy to restore it from."""
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            # The event loop is blocked meanwhile: better to fail soon if another router has the file.
            self._db = sqlite3.connect(path, isolation_level=None, timeout=1.0)
        except (sqlite3.Error, OSError) as error:
            raise self._problem("open", error) from error
        try:
            self._open()
            self._restore_from_copy()
        except StoreError:
            self._db.close()
            raise

    def peer_name(self) -> PeerName | None:
        """The name of an earlier run, None on a new host."""
        number = self._number("peer_name")
        return None if number is None else PeerName(number)

    def save_peer_name(self, name: PeerName) -> None:
        """Store our name at once. Addresses and ring of another name are not ours and are deleted."""
        self._us = name
        known = self.peer_name()
        if known == name:
            return
        if known is not None:
            for table in ("ring_entry", "seed", "owned"):
                self._note(f"DELETE FROM {table}")
            self._note("DELETE FROM meta WHERE key IN ('ring_start', 'ring_end')")
            self._ring_on_disk = RingOnDisk()
            remove_copy(self._copy_path)
            self._copied_share = None
        self.save_text("peer_name", str(int(name)))
        self.commit()

    def targets(self) -> list[str] | None:
        """The stored targets; None if there never were any."""
        if self.find_text("has_targets") is None:
            return None
        return [str(row[0]) for row in self._query("SELECT peer FROM target ORDER BY position")]

    def save_targets(self, targets: Sequence[str]) -> None:
        """Store the peers that the operator wants to be connected to."""
        self._note("DELETE FROM target")
        for position, peer in enumerate(targets):
            self._note("INSERT INTO target VALUES (?, ?)", position, peer)
        self.save_text("has_targets", "yes")

    def find_text(self, key: str) -> str | None:
        """What another part of the router has stored under this key; None if there is nothing."""
        rows = self._query("SELECT value FROM meta WHERE key = ?", key)
        return str(rows[0][0]) if rows else None

    def save_text(self, key: str, text: str) -> None:
        self._note(_SAVE_TEXT, key, text)

    # Methods of the allocator's Journal

    def load(self) -> SavedState:
        start, end = self._number("ring_start"), self._number("ring_end")
        if start is None or end is None:
            return SavedState(None, self._holdings())
        rows = self._query("SELECT token, peer, version, free FROM ring_entry ORDER BY token")
        entries = [
            Entry(token=token, peer=PeerName(peer), version=version, free=free)
            for token, peer, version, free in rows
        ]
        seeds = tuple(PeerName(row[0]) for row in self._query("SELECT peer FROM seed ORDER BY peer"))
        self._ring_on_disk = RingOnDisk(Range(start, end), seeds, {one.token: one for one in entries})
        ring = Ring(Range(start, end), entries, seeds)
        if self._us is not None and self._ring is None and _find_share(ring, self._us) != self._copied_share:
            # Earlier releases do not maintain the copy: the next commit writes it.
            self._ring, self._copied_share = ring, None
        return SavedState(ring, self._holdings())

    def save_ring(self, ring: Ring) -> None:
        """Note the ring. Changes are computed by `commit`, as it changes with every address."""
        self._ring = ring

    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        self._note(
            "INSERT OR REPLACE INTO owned VALUES (?, ?, ?, ?, ?)",
            cidr.address,
            cidr.prefix_len,
            ident,
            is_container,
            self._next_position,
        )
        self._next_position += 1

    def remove_owned(self, cidr: Cidr) -> None:
        self._note("DELETE FROM owned WHERE address = ?", cidr.address)

    def commit(self) -> None:
        """Write all noted changes or none; nothing is written if nothing changed."""
        statements = list(self._notes)
        ring_on_disk = self._ring_on_disk
        copy = None
        if self._ring is not None:
            ring_on_disk = self._ring_on_disk.after(self._ring, self._us)
            changes = list(ring_on_disk.statements_since(self._ring_on_disk))
            statements += changes
            if changes or self._copied_share is None:
                copy = self._make_copy(ring_on_disk)
        if copy is not None:
            statements.append((_SAVE_TEXT, (_GENERATION_KEY, str(copy.generation))))
        if statements:
            try:
                self._write(statements)
            except StoreError as error:
                self._write_error = error.message
                raise
        self._write_error = ""
        self._ring_on_disk = ring_on_disk
        self._notes, self._ring = [], None
        if copy is not None:
            write_copy(self._copy_path, copy)
            self._copied_share = _find_share(copy.ring, copy.name)

    def find_problem(self) -> Storage | None:
        """Why changes cannot be written, or soon cannot be; None if all is well."""
        return find_storage_problem(self._path, self._write_error)

    def close(self) -> None:
        try:
            self.commit()
        finally:
            self._db.close()

    def _open(self) -> None:
        try:
            # Nobody else opens the file, which saves half of the work of each commit.
            self._db.execute("PRAGMA locking_mode=EXCLUSIVE")
            self._db.execute("PRAGMA journal_mode=WAL")
            self._db.execute("PRAGMA synchronous=FULL")
            (complaint,) = self._db.execute("PRAGMA quick_check(1)").fetchone()
            if complaint != "ok":
                raise sqlite3.DatabaseError(f"database disk image is malformed: {complaint}")
            (version,) = self._db.execute("PRAGMA user_version").fetchone()
            self.is_new = version == 0
            if self.is_new:
                self._db.executescript(f"BEGIN IMMEDIATE; {_SCHEMA} PRAGMA user_version={_VERSION}; COMMIT;")
            reserve_log(self._db, self._path)
        except sqlite3.Error as error:
            raise self._problem("open", error) from error
        if version not in (0, _VERSION):
            raise StoreError(
                f"{self._path} was written by another version of weave (format {version}, not {_VERSION})",
                hint="Launch that version, or `weave reset` to start anew.",
            )

    def _restore_from_copy(self) -> None:
        """Take name and ring from the copy if the database has lost changes to them."""
        copy = read_copy(self._copy_path)
        if copy is None or copy.generation < (generation := self._read_generation()):
            return
        self._copied_share = _find_share(copy.ring, copy.name)
        if copy.generation == generation:
            return
        log.warning("%s has lost data: restoring this host's share of the range from a copy", self._path)
        if self.peer_name() != copy.name:
            self._note("DELETE FROM owned")
        self._note("DELETE FROM ring_entry")
        self._note("DELETE FROM seed")
        self._notes += RingOnDisk().after(copy.ring, None).statements_since(RingOnDisk())
        self.save_text("peer_name", str(int(copy.name)))
        self.save_text(_GENERATION_KEY, str(copy.generation))
        self.commit()
        self.is_new = False

    def _read_generation(self) -> int:
        return self._number(_GENERATION_KEY) or 0

    def _make_copy(self, stored: RingOnDisk) -> ShareCopy | None:
        """The next copy; None if our share has not changed."""
        if self._us is None or stored.whole is None:
            return None
        entries = sorted(stored.entries.values(), key=lambda entry: entry.token)
        ring = Ring(stored.whole, entries, stored.seeds)
        if _find_share(ring, self._us) == self._copied_share:
            return None
        return ShareCopy(self._read_generation() + 1, self._us, ring)

    def _note(self, sql: str, *values: object) -> None:
        self._notes.append((sql, values))

    def _write(self, statements: Sequence[Statement]) -> None:
        try:
            if len(statements) == 1:
                # Most commits are one statement, which is a transaction by itself at half the cost.
                self._db.execute(*statements[0])
                return
            self._db.execute("BEGIN IMMEDIATE")
            for sql, values in statements:
                self._db.execute(sql, values)
            self._db.execute("COMMIT")
        except sqlite3.Error as error:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise self._problem("write", error) from error

    def _holdings(self) -> dict[str, OwnedAddresses]:
        """Owners and their addresses, in the order in which they were allocated."""
        holdings: dict[str, OwnedAddresses] = {}
        rows = self._query("SELECT ident, address, prefix_len, is_container FROM owned ORDER BY position")
        self._next_position = 1 + self._query("SELECT ifnull(max(position), 0) FROM owned")[0][0]
        for ident, address, prefix_len, is_container in rows:
            holding = holdings.setdefault(ident, OwnedAddresses(bool(is_container)))
            holding.cidrs.append(Cidr(address, prefix_len))
        return holdings

    def _number(self, key: str) -> int | None:
        text = self.find_text(key)
        try:
            return None if text is None else int(text)
        except ValueError as error:
            raise self._problem("read", error) from error

    def _query(self, sql: str, *values: object) -> list[tuple[Any, ...]]:
        try:
            return self._db.execute(sql, values).fetchall()
        except sqlite3.Error as error:
            raise self._problem("read", error) from error

    def _problem(self, act: str, problem: Exception) -> StoreError:
        hints = (hint for words, hint in _ADVICE.items() if words in str(problem))
        return StoreError(
            f"cannot {act} {self._path}: {problem}",
            hint=next(hints, "See that the directory is there and can be written."),
        )


Statement = tuple[str, tuple[object, ...]]
#: The whole range, the peers that divided it first, and our parts of it.
Share = tuple[Range, tuple[PeerName, ...], list[Range]]


def _find_share(ring: Ring, us: PeerName) -> Share:
    return ring.whole, ring.seeds, ring.owned_by(us)


@dataclass(frozen=True, slots=True)
class RingOnDisk:
    """The ring as it is stored, and which statements bring it up to date. entries: by token.

    Every allocated address raises the version of its ring entry. Versions of our own entries are stored some
    way ahead, which saves nearly all of these writes: after a restart our version is never lower than one
    that others saw, and free addresses are counted again.
    """

    whole: Range | None = None
    seeds: tuple[PeerName, ...] = ()
    entries: Mapping[int, Entry] = field(default_factory=dict)

    def after(self, ring: Ring, us: PeerName | None) -> RingOnDisk:
        """What is on the disk after the ring was written; entries that are covered already stay as they
        are.
        """
        entries = {}
        for entry in ring.entries:
            stored = self.entries.get(entry.token)
            entries[entry.token] = stored if stored and _covers(stored, entry, us) else _to_store(entry, us)
        return RingOnDisk(ring.whole, ring.seeds, entries)

    def statements_since(self, before: RingOnDisk) -> Iterator[Statement]:
        """Statements that turn the earlier state into this one."""
        if self.whole is not None and self.whole != before.whole:
            for key, value in (("ring_start", self.whole.start), ("ring_end", self.whole.end)):
                yield _SAVE_TEXT, (key, str(value))
        if self.seeds != before.seeds:
            yield "DELETE FROM seed", ()
            for seed in self.seeds:
                yield "INSERT INTO seed VALUES (?)", (seed,)
        for token in before.entries.keys() - self.entries.keys():
            yield "DELETE FROM ring_entry WHERE token = ?", (token,)
        for token, entry in self.entries.items():
            if before.entries.get(token) != entry:
                values = (entry.token, entry.peer, entry.version, entry.free)
                yield "INSERT OR REPLACE INTO ring_entry VALUES (?, ?, ?, ?)", values


def _covers(stored: Entry, entry: Entry, us: PeerName | None) -> bool:
    """Whether the stored entry is good enough: equal, or ours with a version that is still ahead."""
    return stored == entry or (stored.peer == entry.peer == us and entry.version <= stored.version)


def _to_store(entry: Entry, us: PeerName | None) -> Entry:
    if entry.peer != us:
        return entry
    return replace(entry, version=later_version(entry.version, VERSIONS_AHEAD))
