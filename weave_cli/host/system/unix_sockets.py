"""Unix sockets: bind one in a root-owned directory, and identify the process that serves one."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from weave_cli.base.directories import make_directory
from weave_cli.base.host_files import real_host_path
from weave_cli.base.processes import (
    PROC,
    list_open_files,
    list_processes,
    read_age,
    read_arguments,
    read_environment,
)
from weave_cli.base.unix_connection import connect_unix, has_listener, read_credentials

_TIMEOUT_S: Final = 5.0
_SYSTEMD: Final = 1
#: A line of /proc/net/unix with the flag __SO_ACCEPTCON. Other sockets' names may contain line breaks.
_LISTENER: Final = re.compile(rb"(?m)^\w+: \w+ \w+ 00010000 \w+ \w+ +(?P<inode>\d+) (?P<path>/.*)")


def bind_unix_socket(path: str | Path, *, mode: int) -> socket.socket:
    """Bind a socket, creating its directory and replacing a stale one. Raises OSError if it is in use."""
    make_directory(Path(path).parent, mode=0o755)
    if has_listener(path):
        raise FileExistsError(None, "another program is listening on it")
    Path(path).unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX)
    try:
        # The file inherits this mode, less the umask, so it is never open to others.
        os.fchmod(sock.fileno(), mode)
        sock.bind(str(path))
        os.chmod(path, mode)
    except OSError:
        sock.close()
        raise
    return sock


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A root process that serves a unix socket."""

    pid: int
    arguments: tuple[str, ...]
    """Its command line, including the program."""
    environment: Mapping[str, str]
    directory: str
    """Its working directory."""
    age_s: float


def find_server(path: str) -> Server | None:
    """Find the process that serves a socket; None if there is no listener, or it is not a visible root one.

    The kernel reports the process that called listen(). With socket activation that is systemd, and the
    server is the other process that has the socket open.
    """
    try:
        with connect_unix(path, _TIMEOUT_S) as sock:
            listener, user = read_credentials(sock)
    except OSError:
        return None
    if user != 0 or listener == 0:  # 0: outside our PID namespace
        return None
    try:
        return _read_server(_find_activated_server(path) if listener == _SYSTEMD else listener)
    except (OSError, ValueError, IndexError):
        return None


def _read_server(pid: int) -> Server:
    """Describe the server with this PID. Raises OSError if it does not exist or is not accessible."""
    directory = PROC / str(pid)
    if directory.stat().st_uid != 0:
        raise PermissionError(f"process {pid} does not belong to root")
    return Server(
        pid=pid,
        arguments=tuple(read_arguments(directory)),
        environment=read_environment(directory),
        directory=os.readlink(directory / "cwd"),
        age_s=read_age(directory),
    )


def _find_activated_server(path: str) -> int:
    """Return the process that shares systemd's listening socket; systemd itself if there is none."""
    sockets = list_open_files(PROC / str(_SYSTEMD)).intersection(_listening_at(real_host_path(path)))
    pids = (int(process.name) for process in list_processes() if sockets & list_open_files(process))
    return next((pid for pid in pids if pid != _SYSTEMD), _SYSTEMD)


def _listening_at(path: str) -> Iterator[str]:
    for listener in _LISTENER.finditer(Path("/proc/net/unix").read_bytes()):
        if real_host_path(os.fsdecode(listener["path"])) == path:
            yield f"socket:[{int(listener['inode'])}]"
