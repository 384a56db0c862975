from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.names import IPTABLES_LOCK
from weave_cli.host.system.firewall_lock import SHARED_LOCK, share_lock


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Of a host that has just booted."""
    (tmp_path / "run").mkdir(parents=True)
    return tmp_path


def _files(root: Path) -> tuple[Path, Path]:
    return root / IPTABLES_LOCK.lstrip("/"), root / SHARED_LOCK.lstrip("/")


def test_lock_is_made_and_shared(root: Path) -> None:
    lock, shared = _files(root)
    for _ in range(2):
        share_lock(root)
        assert lock.is_file() and lock.samefile(shared)
    assert lock.stat().st_mode & 0o777 == 0o600
    assert [each.name for each in shared.parent.iterdir()] == ["xtables.lock"]


def test_lock_of_other_programs_counts(root: Path) -> None:
    """The router may have made one of its own, before anybody could share the host's."""
    lock, shared = _files(root)
    shared.parent.mkdir(parents=True)
    shared.touch()
    lock.touch()
    host = lock.stat().st_ino
    share_lock(root)
    assert lock.stat().st_ino == shared.stat().st_ino == host
    lock.unlink()
    share_lock(root)
    assert lock.samefile(shared)


def test_container_with_the_second_name_only_makes_nothing(root: Path) -> None:
    lock, shared = _files(root)
    lock.symlink_to(SHARED_LOCK)
    share_lock(root)
    assert lock.is_symlink() and not shared.exists()


def test_directory_in_the_place_of_the_lock_stays(root: Path) -> None:
    lock, shared = _files(root)
    lock.mkdir(parents=True)
    with pytest.raises(OSError):
        share_lock(root)
    assert not shared.exists()
