"""The router's database: a SQLite file with everything that must survive a restart or a power failure.

It uses WAL with synchronous=FULL, so a commit is durable. Changes are queued, and `commit` writes them in one
transaction. The tables `ring_entry`, `seed` and `owned` belong to weave_cli/router/ipam/journal.py.
"""

from __future__ import annotations

import os
import re
import sqlite3
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, Final, Protocol

from weave_cli.base.directories import make_directory
from weave_cli.base.errors import StoreError
from weave_cli.base.host_text import read_host_text
from weave_cli.daemon.sqlite_wal import reserve_log
from weave_cli.router_api.report.reports import Storage
from weave_cli.store import schema

Statement = tuple[str, tuple[object, ...]]

_MOVE_AWAY: Final = "Move the file away; the router then recovers the addresses of running containers."
#: Hints by the text of the error. SQLite's result codes do not distinguish schema errors from others.
_HINTS: Final = {
    "not a database": _MOVE_AWAY,
    "malformed": _MOVE_AWAY,
    "no such table": _MOVE_AWAY,
    "no such column": _MOVE_AWAY,
    "invalid literal": _MOVE_AWAY,
    "disk is full": "Free some space on the disk that holds Docker's volumes.",
    "database is locked": "Another router is using it: see 'docker ps'.",
}

#: With less free space, writes may soon fail: the databases and their logs grow by several megabytes.
_MIN_FREE_BYTES: Final = 10 << 20
_MOUNTS: Final = Path("/proc/thread-self/mountinfo")
_OCTAL: Final = re.compile(r"\\([0-7]{3})")


class CommitHook(Protocol):
    """Adds statements that are computed at commit time to the transaction."""

    def before_commit(self) -> Sequence[Statement]: ...
    def after_commit(self) -> None:
        """Update the hook's state after a successful commit."""


class Store:
    """The open database. Raises StoreError with the file's name and a hint.

    Saving only queues a change; reading returns what was committed. If a commit fails, the queued changes are
    kept for the next one.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._queue: list[Statement] = []
        #: How many of the queued statements leave the backup as it is.
        self._transient_count = 0
        self.lasting_commits = 0
        """The number of commits that have changed what a backup holds."""
        self._hooks: list[CommitHook] = []
        self._write_error = ""
        self.is_new = False
        """Whether the database did not exist before it was opened."""
        try:
            make_directory(path.parent, mode=0o755)
            # A short timeout, because waiting for another router's lock blocks the event loop.
            self._db = sqlite3.connect(path, isolation_level=None, timeout=1.0)
        except (sqlite3.Error, OSError) as error:
            raise self._error("open", error) from error
        try:
            self._open()
        except StoreError:
            self._db.close()
            raise

    def targets(self) -> list[str] | None:
        """The stored targets; None if none were ever saved."""
        if self.find_text("has_targets") is None:
            return None
        return [str(row[0]) for row in self.query(schema.LIST_TARGETS)]

    def save_targets(self, targets: Sequence[str]) -> None:
        """Store the peers that the user wants to be connected to."""
        self.queue("DELETE FROM target")
        for position, peer in enumerate(targets):
            self.queue("INSERT INTO target VALUES (?, ?)", position, peer)
        self.save_text("has_targets", "yes")

    def find_text(self, key: str) -> str | None:
        """The value stored under this key; None if there is none."""
        rows = self.query(schema.FIND_TEXT, key)
        return str(rows[0][0]) if rows else None

    def find_number(self, key: str) -> int | None:
        text = self.find_text(key)
        try:
            return None if text is None else int(text)
        except ValueError as error:
            raise self._error("read", error) from error

    def save_text(self, key: str, text: str) -> None:
        self.queue(schema.SAVE_TEXT, key, text)

    def commit_texts(self, texts: Mapping[str, str]) -> None:
        """Store a change before it takes effect. If that fails, it is not kept for the next commit."""
        count = len(self._queue)
        for key, text in texts.items():
            self.save_text(key, text)
        try:
            self.commit()
        except StoreError:
            del self._queue[count:]
            raise

    def queue(self, sql: str, *values: object) -> None:
        self._queue.append((sql, values))

    def queue_transient(self, sql: str, *values: object) -> None:
        """Queue a change to rows that backups leave out."""
        self.queue(sql, *values)
        self._transient_count += 1

    def query(self, sql: str, *values: object) -> list[tuple[Any, ...]]:
        try:
            return self._db.execute(sql, values).fetchall()
        except sqlite3.Error as error:
            raise self._error("read", error) from error

    def add_commit_hook(self, hook: CommitHook) -> None:
        self._hooks.append(hook)

    def commit(self) -> None:
        """Write all queued changes or none of them. Without changes, the disk is not touched."""
        statements = list(self._queue)
        try:
            for hook in self._hooks:
                statements += hook.before_commit()
            if statements:
                self._write(statements)
        except StoreError as error:
            self._write_error = error.message
            raise
        self._write_error = ""
        if len(statements) > self._transient_count:
            self.lasting_commits += 1
        self._queue = []
        self._transient_count = 0
        for hook in self._hooks:
            hook.after_commit()

    def count_changes(self) -> int:
        """A number that grows with each commit that writes something."""
        return self._db.total_changes

    def export(self, statements: Sequence[Statement]) -> bytes:
        """Return the committed data as a database file without a log, changed by these statements."""
        temporary = self.path.with_name(f".{self.path.name}.export")
        try:
            temporary.unlink(missing_ok=True)
            self._db.execute("VACUUM INTO ?", (str(temporary),))
            with closing(sqlite3.connect(temporary)) as copy, copy:
                copy.executescript("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF")
                for sql, values in statements:
                    copy.execute(sql, values)
            return temporary.read_bytes()
        except (sqlite3.Error, OSError) as error:
            raise self._error("copy", error) from error
        finally:
            temporary.unlink(missing_ok=True)

    def find_warning(self) -> Storage | None:
        """Why writes fail or will soon fail; None if the storage is healthy."""
        return find_storage_warning(self.path, self._write_error)

    def close(self) -> None:
        try:
            self.commit()
        finally:
            self._db.close()

    def _open(self) -> None:
        try:
            # Only this process opens the file, and exclusive locking halves the cost of a commit.
            self._db.execute("PRAGMA locking_mode=EXCLUSIVE")
            self._db.execute("PRAGMA journal_mode=WAL")
            self._db.execute("PRAGMA synchronous=FULL")
            (result,) = self._db.execute("PRAGMA quick_check(1)").fetchone()
            if result != "ok":
                raise sqlite3.DatabaseError(f"database disk image is malformed: {result}")
            (version,) = self._db.execute("PRAGMA user_version").fetchone()
            self.is_new = version == 0
            if self.is_new:
                self._db.executescript(
                    f"BEGIN IMMEDIATE; {schema.TABLES} PRAGMA user_version={schema.VERSION}; COMMIT;"
                )
            reserve_log(self._db, self.path)
        except sqlite3.Error as error:
            raise self._error("open", error) from error
        if version not in (0, schema.VERSION):
            raise StoreError(
                f"{self.path} was written by another version of weave"
                f" (format {version}, not {schema.VERSION})",
                hint="Launch that version. Or, to discard this host's addresses and start over,"
                " run 'weave reset --keep-config'.",
            )

    def _write(self, statements: Sequence[Statement]) -> None:
        try:
            if len(statements) == 1:
                # Most commits have one statement, which needs no explicit transaction and costs half as much.
                self._db.execute(*statements[0])
                return
            self._db.execute("BEGIN IMMEDIATE")
            for sql, values in statements:
                self._db.execute(sql, values)
            self._db.execute("COMMIT")
        except sqlite3.Error as error:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise self._error("write", error) from error

    def _error(self, action: str, error: Exception) -> StoreError:
        hints = (hint for text, hint in _HINTS.items() if text in str(error))
        return StoreError(
            f"cannot {action} {self.path}: {error}",
            hint=next(hints, "Check that the directory exists and is writable."),
        )


def find_storage_warning(file: Path, error: str) -> Storage | None:
    """Describe a storage problem; None if the database is writable and has space.

    error: the error of the last write, or empty.
    """
    try:
        disk = os.statvfs(file.parent)
    except OSError:
        free = 0
    else:
        free = disk.f_bavail * disk.f_frsize
    if not error and free >= _MIN_FREE_BYTES:
        return None
    return {"File": str(file), "Disk": find_disk(file), "FreeBytes": free, "Error": error}


def find_disk(file: Path, *, mounts: Path = _MOUNTS) -> str:
    """The device of the file system that holds the file, or its type if it has no device (tmpfs)."""
    disk_name = ""
    longest = -1
    try:
        lines = read_host_text(mounts).split("\n")
    except OSError:
        return "of the database"
    for line in filter(None, lines):
        # proc(5): the mount point is field 5; type and device follow a lone hyphen.
        mount, _, source = line.partition(" - ")
        target = _OCTAL.sub(lambda code: chr(int(code[1], 8)), mount.split(" ")[4])
        if len(target) >= longest and file.is_relative_to(target):
            fs_type, device, *_ = source.split()
            disk_name = device if "/" in device else fs_type
            longest = len(target)
    return disk_name
