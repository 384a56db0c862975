"""The router's database: a SQLite file with everything that it needs after a restart or power failure.

It has the peer name, the address ring, addresses in use, and targets. WAL with synchronous=FULL: what was
committed is on the disk. Changes are noted, and written together by `commit`.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from weave_cli.addresses import Cidr, Range
from weave_cli.contracts.storage import Storage
from weave_cli.daemons.sqlite_wal import reserve_log
from weave_cli.errors import StoreProblem
from weave_cli.names import PeerName
from weave_cli.router.ipam.address_pool import OwnedAddresses, SavedState
from weave_cli.router.ipam.ring import VERSIONS_AHEAD, Entry, Ring, later_version
from weave_cli.router.store.disk import find_storage_problem

_VERSION: Final = 1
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

_MOVE_AWAY: Final = "Move the file away; the router then starts without addresses."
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
    """The open database; raises StoreProblem that names the file and what to do.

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
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            # The event loop is blocked meanwhile: better to fail soon if another router has the file.
            self._db = sqlite3.connect(path, isolation_level=None, timeout=1.0)
        except (sqlite3.Error, OSError) as problem:
            raise self._problem("open", problem) from problem
        try:
            self._open()
        except StoreProblem:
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
        self._note("INSERT OR REPLACE INTO meta VALUES (?, ?)", key, text)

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
        return SavedState(Ring(Range(start, end), entries, seeds), self._holdings())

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
        if self._ring is not None:
            ring_on_disk = self._ring_on_disk.after(self._ring, self._us)
            statements += ring_on_disk.statements_since(self._ring_on_disk)
        if statements:
            try:
                self._write(statements)
            except StoreProblem as problem:
                self._write_error = problem.message
                raise
        self._write_error = ""
        self._ring_on_disk = ring_on_disk
        self._notes, self._ring = [], None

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
            if version == 0:
                self._db.executescript(f"BEGIN IMMEDIATE; {_SCHEMA} PRAGMA user_version={_VERSION}; COMMIT;")
            reserve_log(self._db, self._path)
        except sqlite3.Error as problem:
            raise self._problem("open", problem) from problem
        if version not in (0, _VERSION):
            raise StoreProblem(
                f"{self._path} was written by another version of weave (format {version}, not {_VERSION})",
                hint="Launch that version, or `weave reset` to start anew.",
            )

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
        except sqlite3.Error as problem:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise self._problem("write", problem) from problem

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
        except ValueError as problem:
            raise self._problem("read", problem) from problem

    def _query(self, sql: str, *values: object) -> list[tuple[Any, ...]]:
        try:
            return self._db.execute(sql, values).fetchall()
        except sqlite3.Error as problem:
            raise self._problem("read", problem) from problem

    def _problem(self, act: str, problem: Exception) -> StoreProblem:
        hints = (hint for words, hint in _ADVICE.items() if words in str(problem))
        return StoreProblem(
            f"cannot {act} {self._path}: {problem}",
            hint=next(hints, "See that the directory is there and can be written."),
        )


Statement = tuple[str, tuple[object, ...]]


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
                yield "INSERT OR REPLACE INTO meta VALUES (?, ?)", (key, str(value))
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
