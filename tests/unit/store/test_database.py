from __future__ import annotations

import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.fakes.router_disk import JournalStore
from weave_cli.base.errors import StoreError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_cidr
from weave_cli.store.database import Store

US = PeerName(0x7A0000000001)
_MOVE_AWAY = "Move the file away; the router then recovers the addresses of running containers."


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "state" / "weave.db"


@pytest.fixture
def store(path: Path) -> Iterator[JournalStore]:
    with closing(JournalStore(path)) as opened:
        opened.journal.save_peer_name(US)
        yield opened


def test_error_names_a_file_that_is_not_a_database(path: Path) -> None:
    path.parent.mkdir()
    path.write_bytes(b"certainly no database, " * 200)
    with pytest.raises(StoreError, match=f"^cannot open {path}: file is not a database") as caught:
        Store(path)
    assert caught.value.hint == _MOVE_AWAY
    assert path.read_bytes().startswith(b"certainly")


def test_error_names_a_corrupt_file(store: JournalStore, path: Path) -> None:
    for number in range(200):
        store.journal.add_owned(f"container-{number}" * 10, parse_cidr(f"10.32.0.{number}/24"), True)
    store.close()
    data = bytearray(path.read_bytes())
    data[4096 * 3 : 4096 * 6] = b"\xa5" * (4096 * 3)
    path.write_bytes(data)
    with pytest.raises(StoreError, match=f"^cannot open {path}: .*malformed") as caught:
        Store(path)
    assert caught.value.hint == _MOVE_AWAY


def test_error_names_an_unknown_format(path: Path) -> None:
    path.parent.mkdir()
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version=99")
    with pytest.raises(StoreError, match=r"another version of weave \(format 99, not 1\)") as caught:
        Store(path)
    assert caught.value.hint == (
        "Launch that version. Or, to discard this host's addresses and start over,"
        " run 'weave reset --keep-config'."
    )


def test_error_names_a_missing_table(path: Path) -> None:
    path.parent.mkdir()
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version=1")
    with closing(JournalStore(path)) as store, pytest.raises(StoreError, match="no such table") as caught:
        store.journal.peer_name()
    assert caught.value.hint == _MOVE_AWAY


def test_error_names_an_invalid_peer_name(store: JournalStore, path: Path) -> None:
    store.close()
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE meta SET value = 'seven'")
    with closing(JournalStore(path)) as store, pytest.raises(StoreError, match="'seven'"):
        store.journal.peer_name()


@pytest.mark.parametrize("file", ["/proc/sys/net/weave.db", "/proc/nowhere/weave.db", "/dev/null/weave.db"])
def test_error_names_an_unwritable_path(file: str) -> None:
    # Not a directory without write permission, which root could still write to.
    with pytest.raises(StoreError, match=f"^cannot open {file}: ") as caught:
        Store(Path(file))
    assert caught.value.hint == "Check that the directory exists and is writable."


def test_second_process_is_locked_out(store: JournalStore, path: Path) -> None:
    program = "import sys, pathlib, weave_cli.store.database as s; s.Store(pathlib.Path(sys.argv[1]))"
    done = subprocess.run([sys.executable, "-c", program, path], capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert f"StoreError: cannot open {path}: database is locked" in done.stderr
    store.save_targets(["still ours"])
    store.commit()
