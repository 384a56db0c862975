"""The copy of the peer name and the ring next to the database."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from tests.fakes.router_disk import JournalStore
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range, parse_cidr
from weave_cli.router.ipam.ring import Ring

US, OTHER = PeerName(1), PeerName(2)
WHOLE = parse_cidr("10.32.0.0/24").network
LOWER, UPPER = Range(WHOLE.start, WHOLE.start + 128), Range(WHOLE.start + 128, WHOLE.end)


def save(path: Path, *, has_granted: bool) -> None:
    ring = Ring(WHOLE)
    ring.seed([US])
    if has_granted:
        ring.grant(UPPER, OTHER)
    with closing(JournalStore(path)) as store:
        store.journal.save_peer_name(US)
        store.journal.load()
        store.journal.save_ring(ring)


def load_share(path: Path, name: PeerName = US) -> list[Range] | None:
    with closing(JournalStore(path)) as store:
        store.journal.save_peer_name(name)
        ring = store.journal.load().ring
    return None if ring is None else ring.owned_by(US)


def test_an_older_database_does_not_undo_a_grant(tmp_path: Path) -> None:
    path, backup = tmp_path / "weave.db", tmp_path / "backup"
    save(path, has_granted=False)
    shutil.copy(path, backup)
    save(path, has_granted=True)
    shutil.copy(backup, path)
    assert load_share(path) == [LOWER]


def test_a_deleted_database_gets_its_name_and_ring_back(tmp_path: Path) -> None:
    path = tmp_path / "weave.db"
    save(path, has_granted=True)
    path.unlink()
    with closing(JournalStore(path)) as store:
        assert (store.journal.peer_name(), store.journal.is_new) == (US, False)
    assert load_share(path) == [LOWER]


@pytest.mark.parametrize("state", ["missing", "outdated", "", "[]", '{"entries": [[1]]}'])
def test_the_database_replaces_an_unusable_copy(tmp_path: Path, state: str) -> None:
    """weave 0.2.0 and earlier neither write nor update the copy."""
    path, copy = tmp_path / "weave.db", tmp_path / "share.json"
    save(path, has_granted=False)
    outdated = copy.read_text()
    save(path, has_granted=True)
    copy.unlink()
    if state != "missing":
        copy.write_text(outdated if state == "outdated" else state)
    assert load_share(path) == [LOWER]
    path.unlink()
    assert load_share(path) == [LOWER]


def test_the_ring_of_a_former_name_is_not_restored(tmp_path: Path) -> None:
    path = tmp_path / "weave.db"
    save(path, has_granted=True)
    assert load_share(path, OTHER) is None
    path.unlink()
    assert load_share(path) is None


def test_a_copy_that_cannot_be_updated_is_removed(tmp_path: Path) -> None:
    path = tmp_path / "weave.db"
    save(path, has_granted=False)
    (tmp_path / ".share.json.new").mkdir()
    save(path, has_granted=True)
    assert not (tmp_path / "share.json").exists()
    assert load_share(path) == [LOWER]
