"""Socket activation, tested in a subprocess because it depends on file descriptors and the PID."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

_PROGRAM = """
import sys
from weave_cli.daemon.unix_sockets import take_systemd_sockets
sockets = take_systemd_sockets()
for path, listener in sockets.items():
    print(path)
    connection, _ = listener.accept()
    connection.sendall(b"served")
"""


def run(script: str, environment: dict[str, str], descriptors: tuple[int, ...] = ()) -> str:
    return subprocess.run(
        ["bash", "-c", script, sys.executable, _PROGRAM],
        env=environment,
        pass_fds=descriptors,
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    ).stdout


def test_socket_is_inherited_with_its_pending_connections(tmp_path: Path) -> None:
    path = str(tmp_path / "d.sock")
    with socket.socket(socket.AF_UNIX) as listening, socket.socket(socket.AF_UNIX) as client:
        listening.bind(path)
        listening.listen()
        client.settimeout(60)
        client.connect(path)  # before the service starts
        script = f'exec 3<&{listening.fileno()}; export LISTEN_PID=$$ LISTEN_FDS=1; exec "$0" -c "$1"'
        output = run(script, {"PATH": os.defpath}, (listening.fileno(),))
        assert output == f"{path}\n"
        assert client.recv(100) == b"served"


@pytest.mark.parametrize(
    "variables", [{}, {"LISTEN_FDS": "1"}, {"LISTEN_FDS": "1", "LISTEN_PID": "1"}, {"LISTEN_FDS": "x"}]
)
def test_sockets_for_other_processes_are_ignored(variables: dict[str, str]) -> None:
    assert run('exec "$0" -c "$1"', {**variables, "PATH": os.defpath}) == ""
