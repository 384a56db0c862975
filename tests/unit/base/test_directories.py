from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from weave_cli.base.directories import make_directory


@pytest.mark.parametrize("umask", [0, 0o027, 0o077])
def test_only_new_directories_get_the_mode_whatever_the_umask(tmp_path: Path, umask: int) -> None:
    tmp_path.chmod(0o710)
    previous = os.umask(umask)
    try:
        make_directory(tmp_path, mode=0o755)
        make_directory(tmp_path / "a/b", mode=0o700)
    finally:
        os.umask(previous)
    modes = [stat.S_IMODE((tmp_path / name).stat().st_mode) for name in ("", "a", "a/b")]
    assert modes == [0o710, 0o755, 0o700]
