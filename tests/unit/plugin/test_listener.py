"""The plugin's sockets, and listening before slow imports."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.plugin import listener as listener_module
from weave_cli.plugin.listener import listen, listen_early

pytestmark = pytest.mark.unit

_SERVER = """
import sys, time
from weave_cli.plugin.listener import listen
kept = listen(sys.argv[1], own_directory=sys.argv[2], processes="/proc")
print("listens", flush=True)
time.sleep(600)
"""


def test_replaces_only_dead_sockets(tmp_path: Path) -> None:
    path = tmp_path / "plugins" / "d.sock"
    first = listen(str(path))
    assert path.stat().st_ino == first.inode
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(HostError, match="another process is already listening"):
        listen(str(path))
    first.socket.close()
    second = listen(str(path))
    assert path.stat().st_ino == second.inode != first.inode
    second.socket.close()


def test_socket_link_breaks_when_the_process_ends(tmp_path: Path) -> None:
    path, own = tmp_path / "plugins" / "d.sock", tmp_path / "own"
    server = subprocess.Popen([sys.executable, "-c", _SERVER, str(path), str(own)], stdout=subprocess.PIPE)
    assert server.stdout is not None
    with server.stdout:
        assert server.stdout.readline() == b"listens\n"
    assert path.is_symlink() and path.is_socket()
    with socket.socket(socket.AF_UNIX) as caller:
        caller.connect(str(path))
    with pytest.raises(HostError, match="another process is already listening"):
        listen(str(path), own_directory=str(own), processes="/proc")
    server.kill()
    server.wait()
    assert path.is_symlink() and not path.exists()  # the socket itself is still there
    assert (own / "d.sock").is_socket()
    again = listen(str(path), own_directory=str(own), processes="/proc")
    assert path.lstat().st_ino == again.inode
    again.socket.close()


def test_only_managed_plugins_listen_early(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener_module, "PLUGIN_SOCKET_DIRECTORY", str(tmp_path))
    assert listen_early(["--journal=x"]) == {}
    assert not list(tmp_path.iterdir())
    ((path, listener),) = listen_early(["--managed", "--journal=x"]).items()
    with socket.socket(socket.AF_UNIX) as caller:
        caller.connect(path)
    assert listen_early(["--managed"]) == {}  # the plugin logs the error later
    listener.socket.close()


def test_listener_has_no_slow_imports() -> None:
    program = "import sys, weave_cli.plugin.listener; print(*sys.modules)"
    modules = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60
    ).stdout.split()
    assert not {"h11", "asyncio", "argparse", "logging", "sqlite3"}.intersection(modules)


def test_socket_directory_in_a_container_is_unpredictable() -> None:
    """Otherwise a container whose process gets the PID of a dead plugin could impersonate it."""
    program = "from weave_cli.plugin import listener; print(listener._OWN_DIRECTORY)"
    directories = {subprocess.check_output([sys.executable, "-c", program], text=True) for _ in range(2)}
    assert len(directories) == 2
