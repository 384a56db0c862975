"""Reads the database of a stopped router, for `weave reset`. A running router locks it.

A reset is the remedy for a damaged database, so one that is missing, damaged or in use counts as empty.
"""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.secret_files import DATABASE_FILE
from weave_cli.router_api.discovery_settings import NetworkSettings, parse_settings
from weave_cli.store import schema
from weave_cli.store.formats import read_first_addresses


def read_targets(directory: Path | None) -> list[str]:
    return _query(directory, schema.LIST_TARGETS)


def find_first_addresses(directory: Path | None) -> tuple[str, ...] | None:
    """The addresses with which this host first ran; None if there is no record."""
    for text in _query(directory, schema.FIND_TEXT, schema.NAME_HISTORY_KEY):
        with suppress(JsonError):
            return read_first_addresses(Json.parse(text))
    return None


def read_discovery_settings(directory: Path) -> dict[str, NetworkSettings]:
    for text in _query(directory, schema.FIND_TEXT, schema.DISCOVERY_KEY):
        with suppress(ValueError, UsageError):
            return parse_settings(json.loads(text))
    return {}


def _query(directory: Path | None, sql: str, *values: str) -> list[str]:
    if directory is None:
        return []
    database = directory / DATABASE_FILE
    # A compromised router could use a link to read a file of the host.
    if database.is_file() and not database.is_symlink():
        with suppress(sqlite3.Error), closing(sqlite3.connect(database, timeout=0)) as connection:
            return [str(value) for (value,) in connection.execute(sql, values)]
    return []
