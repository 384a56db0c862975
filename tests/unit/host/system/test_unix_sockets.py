from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from weave_cli.host.system.unix_sockets import bind_unix_socket


@pytest.mark.parametrize("mode", [0o600, 0o666])
def test_a_socket_is_open_to_whom_it_is_for(tmp_path: Path, mode: int) -> None:
    """Whatever the umask: connecting takes the right to write."""
    before = os.umask(0o022)
    try:
        with bind_unix_socket(tmp_path / "s", mode=mode):
            assert stat.S_IMODE((tmp_path / "s").stat().st_mode) == mode
    finally:
        os.umask(before)
