"""Finds the process that serves a unix socket, and how it was started.

The kernel reports who called listen(). With socket activation, that is systemd; then the server is the other
process that has the socket open.
"""

from __future__ import annotations

import os
import socket
import struct
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from weave_cli.base.host_files import real_host_path

_TIMEOUT_S: Final = 5.0
_CREDENTIALS: Final = struct.Struct("3i")  # pid, uid, gid
_SYSTEMD: Final = 1
# Columns of /proc/net/unix, and the flag of listening sockets (__SO_ACCEPTCON).
_FLAGS, _INODE, _PATH = 3, 6, 7
_LISTENS: Final = 1 << 16


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A process of root."""

    pid: int
    arguments: tuple[str, ...]
    """Its command line, with the program."""
    environment: Mapping[str, str]
    directory: str
    """Its working directory."""
    age_s: float


def find_server(path: str) -> Server | None:
    """None if nobody answers, or the process does not belong to root or is not visible."""
    with socket.socket(socket.AF_UNIX) as opened:
        opened.settimeout(_TIMEOUT_S)
        try:
            opened.connect(path)
        except OSError:
            return None
        listener, user, _ = _CREDENTIALS.unpack(
            opened.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        )
    if user != 0 or listener == 0:  # 0: outside our PID namespace
        return None
    try:
        return read_server(_find_activated_server(path) if listener == _SYSTEMD else listener)
    except (OSError, ValueError, IndexError):
        return None


def read_server(pid: int, *, proc: Path = Path("/proc")) -> Server:
    """Raises OSError if the process does not exist or is not accessible."""
    directory = proc / str(pid)
    if directory.stat().st_uid != 0:
        raise PermissionError(f"process {pid} is not root's")
    words = _split((directory / "environ").read_bytes())
    # proc(5): the start time is field 22; field 2, in parentheses, may contain spaces.
    ticks = int((directory / "stat").read_text().rpartition(")")[2].split()[19])
    return Server(
        pid=pid,
        arguments=tuple(_split((directory / "cmdline").read_bytes())),
        environment={
            name: value for name, equals, value in (word.partition("=") for word in words) if equals
        },
        directory=os.readlink(directory / "cwd"),
        age_s=time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK"),
    )


def _split(data: bytes) -> list[str]:
    return data.decode("utf-8", "surrogateescape").removesuffix("\0").split("\0")


def _find_activated_server(path: str) -> int:
    """The process that shares systemd's listening socket; systemd itself if there is none."""
    real = real_host_path(path)
    sockets = {name for name in _listening_at(real) if name in _sockets_of(_SYSTEMD)}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit() and int(entry.name) != _SYSTEMD and sockets & _sockets_of(int(entry.name)):
            return int(entry.name)
    return _SYSTEMD


def _listening_at(path: str) -> Iterator[str]:
    for line in Path("/proc/net/unix").read_text().splitlines()[1:]:
        columns = line.split(maxsplit=_PATH)
        is_listening = int(columns[_FLAGS], 16) & _LISTENS
        if is_listening and len(columns) > _PATH and real_host_path(columns[_PATH]) == path:
            yield f"socket:[{columns[_INODE]}]"


def _sockets_of(pid: int) -> set[str]:
    found = set()
    with suppress(OSError):  # ended meanwhile
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                found.add(os.readlink(entry.path))
    return found
