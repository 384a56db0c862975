from __future__ import annotations

import sqlite3
from pathlib import Path

import pytest

from weave_cli.daemon.sqlite_wal import _LOG_BYTES, reserve_log


def open_database(path: Path) -> sqlite3.Connection:
    database = sqlite3.connect(path, isolation_level=None)
    database.execute("PRAGMA journal_mode = WAL")
    database.execute("PRAGMA synchronous = OFF")  # these tests do not depend on fsync
    return database


def log_path(path: Path) -> Path:
    return path.with_name(f"{path.name}-wal")


@pytest.mark.parametrize("is_new", [True, False])
def test_log_does_not_grow(tmp_path: Path, is_new: bool) -> None:
    path = tmp_path / "some.db"
    if not is_new:
        previous = open_database(path)
        previous.execute("CREATE TABLE addresses (address INTEGER PRIMARY KEY, ident TEXT)")
        previous.close()
    database = open_database(path)
    reserve_log(database, path)
    assert log_path(path).stat().st_size == _LOG_BYTES
    database.execute("CREATE TABLE IF NOT EXISTS addresses (address INTEGER PRIMARY KEY, ident TEXT)")
    for address in range(1000):
        database.execute("INSERT INTO addresses VALUES (?, ?)", (address, "c" * 64))
    assert log_path(path).stat().st_size == _LOG_BYTES
    database.close()


@pytest.mark.parametrize("commits", [0, 1, 30, 300])
def test_commits_survive_a_crash(tmp_path: Path, commits: int) -> None:
    path = tmp_path / "some.db"
    database = open_database(path)
    database.execute("CREATE TABLE addresses (address INTEGER PRIMARY KEY)")
    reserve_log(database, path)
    for address in range(commits):
        database.execute("INSERT INTO addresses VALUES (?)", (address,))
    crashed = tmp_path / "crashed.db"
    for suffix in ("", "-wal"):
        Path(f"{crashed}{suffix}").write_bytes(Path(f"{path}{suffix}").read_bytes())
    recovered = open_database(crashed)
    reserve_log(recovered, crashed)
    assert recovered.execute("SELECT count(*) FROM addresses").fetchone() == (commits,)
    assert recovered.execute("PRAGMA integrity_check").fetchone() == ("ok",)
    recovered.execute("INSERT INTO addresses VALUES (9999)")
    recovered.close()
    database.close()


def test_database_without_space_for_the_log_works(tmp_path: Path) -> None:
    import resource

    path = tmp_path / "some.db"
    database = open_database(path)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (_LOG_BYTES // 2, limits[1]))
    try:
        reserve_log(database, path)
        database.execute("CREATE TABLE addresses (address INTEGER PRIMARY KEY)")
        database.execute("INSERT INTO addresses VALUES (1)")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert database.execute("SELECT count(*) FROM addresses").fetchone() == (1,)
    database.close()


def test_log_is_not_preallocated_on_a_nearly_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weave_cli.daemon.sqlite_wal._MIN_FREE_BYTES", 1 << 62)
    path = tmp_path / "some.db"
    database = open_database(path)
    reserve_log(database, path)
    assert log_path(path).stat().st_size < _LOG_BYTES
    database.close()
