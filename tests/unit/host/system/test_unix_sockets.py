from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from weave_cli.host.system.unix_sockets import bind_unix_socket


@pytest.mark.parametrize("mode", [0o600, 0o666])
def test_socket_gets_the_requested_mode(tmp_path: Path, mode: int) -> None:
    """Connecting needs write permission, which the umask must not remove."""
    before = os.umask(0o022)
    try:
        with bind_unix_socket(tmp_path / "s", mode=mode):
            assert stat.S_IMODE((tmp_path / "s").stat().st_mode) == mode
    finally:
        os.umask(before)
