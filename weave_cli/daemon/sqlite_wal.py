"""SQLite files that are quick to commit to durably: a write-ahead log that never grows. Knows no table.

A commit of ours is one page at the end of the log, and one `fdatasync`. When that makes the file longer, the
file system must write its own journal too before the page counts as written: measured on ext4, 0.8 ms for a
page behind the end, 0.1 ms for one in the place of another. So the log has its full length from the start.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from typing import Final

log = logging.getLogger(__name__)

_PAGE_BYTES: Final = 4096
_HEADER_BYTES: Final = 32
_FRAME_HEADER_BYTES: Final = 24
#: After so many pages SQLite copies them into the database and begins the log anew, in place.
_LOG_PAGES: Final = 256
#: The commit that reaches the limit may bring some pages more.
_SPARE_PAGES: Final = 32
_LOG_BYTES: Final = _HEADER_BYTES + (_LOG_PAGES + _SPARE_PAGES) * (_FRAME_HEADER_BYTES + _PAGE_BYTES)
#: A disk with less room than this keeps it for the database, into which the log must be copied some day.
_ROOM_BYTES: Final = 16 * _LOG_BYTES


def reserve_log(database: sqlite3.Connection, path: str | os.PathLike[str]) -> None:
    """Give the log of an open database in WAL mode its full length, on the disk; 1.2 MB.

    What is behind the last commit means nothing to SQLite, which knows its own pages by their checksums. On a
    disk with little room the log grows as it must, so nothing is raised for that; sqlite3.Error as ever.
    """
    database.execute(f"PRAGMA wal_autocheckpoint = {_LOG_PAGES}")
    # SQLite makes the file when the database is first read.
    database.execute("SELECT count(*) FROM sqlite_master").fetchone()
    try:
        with open(f"{os.fspath(path)}-wal", "r+b", buffering=0) as file:
            length = file.seek(0, os.SEEK_END)
            disk = os.fstatvfs(file.fileno())
            if length < _LOG_BYTES and disk.f_bavail * disk.f_frsize >= _ROOM_BYTES:
                # Real zeros: blocks that were only promised would cost as much as a longer file.
                file.write(bytes(_LOG_BYTES - length))
                os.fsync(file.fileno())
    except OSError as error:
        log.info("%s-wal grows as it is used: %s", os.fspath(path), error.strerror)
