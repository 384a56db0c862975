"""Reads the plugin's journal as earlier releases have stored it. The journal has no version number.

Changes here only add: after a failed upgrade, the last release runs again on the same file.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from weave_cli.base.constants import PLUGIN_STATE
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.net.container_isolation import isolates_containers
from weave_cli.net.network_config import MULTICAST_FALLBACK_OPTION, NetworkConfig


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
        ("networks", "is_internal INTEGER NOT NULL DEFAULT 0"),
        ("endpoints", "has_fallback_route INTEGER NOT NULL DEFAULT 0"),
        ("endpoints", "interface TEXT NOT NULL DEFAULT ''"),
        ("endpoints", "address6 TEXT NOT NULL DEFAULT ''"),
        ("endpoints", "mac TEXT NOT NULL DEFAULT ''"),
        ("addresses", "is_kept INTEGER NOT NULL DEFAULT 0"),
    ):
        present = {row[1] for row in database.execute(f"PRAGMA table_info({table})")}
        if column.split()[0] not in present:
            database.execute(f"ALTER TABLE {table} ADD COLUMN {column}")


def complete_network_names(saved: Mapping[str, Any]) -> dict[str, Any]:
    """0.9.0 saved neither of these keys, so each of its local networks may have been a project's."""
    return {"standalone": [], "router": "", **saved}


def review_network(known: NetworkConfig | None, network: DockerNetwork) -> NetworkConfig | None:
    """Return the record, marked as a guess if it lacks a setting of the network; None if it is useless.

    This needs Docker's API, so it cannot happen when the journal is opened.
    """
    if known is None or (isolates_containers(network.options) and not known.isolates_containers):
        return None  # 0.5.0 and earlier could not parse the options, and recorded the defaults
    if MULTICAST_FALLBACK_OPTION in network.options and not known.has_multicast_fallback:
        return known._replace(is_guess=True)  # 0.6.0 ignored that option
    if network.is_internal and not known.is_internal:
        return known._replace(is_guess=True)  # 0.10.1 and earlier did not record that
    return known
