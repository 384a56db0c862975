"""What unprivileged users of a host may do to its router."""

from __future__ import annotations

import ctypes
import subprocess
import sys
from pathlib import Path

import pytest

from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.routers import Router

_CONNECT = """
import encodings.idna, os, socket, sys
os.setresuid(*[int(sys.argv[1])] * 3)
try:
    with socket.create_connection((sys.argv[2], 6783), 5) as peer:
        print(peer.recv(5))
except ConnectionResetError:
    print("refused")
"""


@pytest.mark.guarantees("refused as peers")
def test_only_root_may_connect_locally_as_a_peer(underlay: Underlay, tmp_path: Path) -> None:
    """Without a password, any peer can register names and take addresses."""
    host = underlay.host()
    router = Router(host, tmp_path)
    router.start()
    program = tmp_path / "connect.py"
    program.write_text(_CONNECT)
    try:
        for address in ("127.0.0.1", host.address):
            outputs = [
                host.run(f"{sys.executable} {program} {user} {address}").strip() for user in (0, 65534)
            ]
            assert outputs == ["b'weave'", "refused"]
    finally:
        router.kill()


_CHECK_PARENT_ROOT = """
import os
from weave_cli.host.system.privileges import isolate_from_other_processes
print(os.path.isdir(f"/proc/{os.getppid()}/root/run"))
isolate_from_other_processes()
print(os.path.isdir(f"/proc/{os.getppid()}/root/run"))
"""


def test_isolated_process_gets_no_files_through_other_processes() -> None:
    has_landlock = ctypes.CDLL(None).syscall(444, None, None, 1) > 0  # queries its version
    seen = subprocess.check_output([sys.executable, "-c", _CHECK_PARENT_ROOT], text=True).split()
    assert seen == ["True", str(not has_landlock)]
