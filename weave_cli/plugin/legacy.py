"""Brings the journal of an earlier release up to date."""

from __future__ import annotations

import sqlite3
from pathlib import Path

from weave_cli.base.names import PLUGIN_STATE


def move_from_old_location(path: Path) -> None:
    """Move the database of an earlier release into the plugin's own directory.

    0.1.0 and early builds of 0.2.0 kept the database in the same directory as the router's.
    """
    old_path = path.parent.parent / path.name
    if path.parent.name != PLUGIN_STATE or path.exists() or not old_path.is_file():
        return
    # Move the main file last, so that the next start finishes the move after a crash.
    for suffix in ("-shm", "-wal", ""):
        file = Path(f"{old_path}{suffix}")
        if file.is_file() and not file.is_symlink():
            file.rename(f"{path}{suffix}")


def add_missing_columns(database: sqlite3.Connection) -> None:
    """Add columns that databases of earlier releases lack."""
    for table, column in (
        ("networks", "realm TEXT NOT NULL DEFAULT ''"),
        ("networks", "mtu INTEGER NOT NULL DEFAULT 0"),
        ("networks", "is_guess INTEGER NOT NULL DEFAULT 0"),
        ("networks", "multicast_fallback INTEGER NOT NULL DEFAULT 0"),
        ("endpoints", "has_fallback_route INTEGER NOT NULL DEFAULT 0"),
        ("endpoints", "interface TEXT NOT NULL DEFAULT ''"),
        ("endpoints", "address6 TEXT NOT NULL DEFAULT ''"),
        ("endpoints", "mac TEXT NOT NULL DEFAULT ''"),
        ("addresses", "is_kept INTEGER NOT NULL DEFAULT 0"),
    ):
        present = {row[1] for row in database.execute(f"PRAGMA table_info({table})")}
        if column.split()[0] not in present:
            database.execute(f"ALTER TABLE {table} ADD COLUMN {column}")
