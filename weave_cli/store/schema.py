"""The tables of the router's database, and the queries and keys that commands share with the router."""

from __future__ import annotations

from typing import Final

VERSION: Final = 1
TABLES: Final = """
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
SAVE_TEXT: Final = "INSERT OR REPLACE INTO meta VALUES (?, ?)"
FIND_TEXT: Final = "SELECT value FROM meta WHERE key = ?"
LIST_TARGETS: Final = "SELECT peer FROM target ORDER BY position"

NAME_HISTORY_KEY: Final = "name_history"
#: A copy of discovery's settings. In 0.4.0, it was their only place.
DISCOVERY_KEY: Final = "discovery"
