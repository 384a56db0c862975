from __future__ import annotations

import fcntl
from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.lock import owner_lock


def test_owner_lock_works_in_a_python_built_with_old_headers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("F_OFD_SETLK", "F_OFD_SETLKW"):
        monkeypatch.delattr(fcntl, name, raising=False)
    path = tmp_path / "lock"
    with owner_lock("web", FakeReporter(), path=path), path.open("w") as file, pytest.raises(BlockingIOError):
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
