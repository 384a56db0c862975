from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.constants import IPTABLES_LOCK
from weave_cli.host.system.firewall_lock import SHARED_LOCK, share_lock


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """The root directory of a host that has just booted."""
    (tmp_path / "run").mkdir(parents=True)
    return tmp_path


def _files(root: Path) -> tuple[Path, Path]:
    return root / IPTABLES_LOCK.lstrip("/"), root / SHARED_LOCK.lstrip("/")


def test_lock_is_created_and_shared(root: Path) -> None:
    lock, shared = _files(root)
    for _ in range(2):
        share_lock(root)
        assert lock.is_file() and lock.samefile(shared)
    assert lock.stat().st_mode & 0o777 == 0o600
    assert [each.name for each in shared.parent.iterdir()] == ["xtables.lock"]


def test_hosts_lock_replaces_the_routers(root: Path) -> None:
    """The router may have created its own lock file before the host's was shared."""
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


def test_nothing_is_created_in_a_container(root: Path) -> None:
    lock, shared = _files(root)
    lock.symlink_to(SHARED_LOCK)
    share_lock(root)
    assert lock.is_symlink() and not shared.exists()


def test_directory_in_place_of_the_lock_is_an_error(root: Path) -> None:
    lock, shared = _files(root)
    lock.mkdir(parents=True)
    with pytest.raises(OSError):
        share_lock(root)
    assert not shared.exists()
