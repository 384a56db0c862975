"""Preallocates SQLite's write-ahead log, which makes durable commits faster.

A typical commit appends one page to the log and calls `fdatasync`. If that extends the file, the file system
must also write its journal. Measured on ext4, appending a page takes 0.8 ms, and overwriting one 0.1 ms.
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
#: After this many pages, SQLite runs a checkpoint and reuses the log from the start.
_LOG_PAGES: Final = 256
#: The commit that reaches the limit may exceed it by a few pages.
_SPARE_PAGES: Final = 32
_LOG_BYTES: Final = _HEADER_BYTES + (_LOG_PAGES + _SPARE_PAGES) * (_FRAME_HEADER_BYTES + _PAGE_BYTES)
#: With less free space, do not preallocate: checkpoints need the space for the database.
_MIN_FREE_BYTES: Final = 16 * _LOG_BYTES


def reserve_log(database: sqlite3.Connection, path: str | os.PathLike[str]) -> None:
    """Extend the log of an open database in WAL mode to its full size of 1.2 MB. Raises sqlite3.Error.

    SQLite ignores the padding, because it validates pages by their checksums. A lack of disk space is not an
    error: the log then grows on demand.
    """
    database.execute(f"PRAGMA wal_autocheckpoint = {_LOG_PAGES}")
    # SQLite creates the file when the database is first read.
    database.execute("SELECT count(*) FROM sqlite_master").fetchone()
    try:
        with open(f"{os.fspath(path)}-wal", "r+b", buffering=0) as file:
            length = file.seek(0, os.SEEK_END)
            disk = os.fstatvfs(file.fileno())
            if length < _LOG_BYTES and disk.f_bavail * disk.f_frsize >= _MIN_FREE_BYTES:
                # Write zeros: the first write to a block from fallocate costs as much as an append.
                file.write(bytes(_LOG_BYTES - length))
                os.fsync(file.fileno())
    except OSError as error:
        log.info("cannot preallocate %s-wal: %s", os.fspath(path), error.strerror)
