"""Creates the plugin's listening sockets, with few imports so that it is fast.

Docker connects to a managed plugin half a second after starting it, and retries only three seconds later.
Importing the rest of the plugin takes about that half second, and more on a busy host.

A socket file outlives a killed process, and Docker then waits 15 s and more for each call at its next start.
So a plugin in a container listens on a socket in its own file system. Docker's directory only gets a symbolic
link to it through `/proc/PID/root`, which dangles once the process has ended.
"""

from __future__ import annotations

import os
import select
import shutil
import socket
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.constants import HOST_PROC_MOUNT, PLUGIN_SOCKET_DIRECTORY, SWARM_SOCKET
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import resolve_plugin_socket
from weave_cli.base.unix_connection import has_listener
from weave_cli.host.system.unix_sockets import bind_unix_socket

BACKLOG: Final = 128
#: The path must be unique: a process of any container may get our PID next.
_OWN_DIRECTORIES: Final = "/run/weave-plugin-alone"
_OWN_DIRECTORY: Final = f"{_OWN_DIRECTORIES}/{os.urandom(16).hex()}"


class DriverSocket(NamedTuple):
    socket: socket.socket
    inode: int | None
    """The inode of the socket file, which we remove on exit; None if systemd owns the file."""

    @property
    def belongs_to_systemd(self) -> bool:
        return self.inode is None

    def has_client(self) -> bool:
        """Whether a connection is waiting to be accepted."""
        poller = select.poll()
        poller.register(self.socket, select.POLLIN)
        return bool(poller.poll(0))

    def unlink(self, path: str) -> None:
        """Remove the socket file, unless another process has replaced it; may be called twice."""
        with suppress(FileNotFoundError):
            if os.lstat(path).st_ino == self.inode:
                os.unlink(path)


def listen(
    path: str, *, own_directory: str = _OWN_DIRECTORY, processes: str = HOST_PROC_MOUNT
) -> DriverSocket:
    """Listen on `path`, atomically replacing a dead socket. Raises HostError.

    own_directory: holds the actual socket if `processes` is the host's /proc.
    """
    if _is_alive(path, processes):
        raise HostError(
            f"another process is already listening on {path}", hint="Is another weave plugin running?"
        )
    temporary = f"{path}.new"  # Docker only looks for *.sock
    pid = _find_host_pid(processes)
    bind_path = temporary if pid is None else f"{own_directory}/{os.path.basename(path)}"
    _remove_stale_directories()
    try:
        with ExitStack() as undo:
            make_directory(Path(path).parent, mode=0o755)
            for stale in (temporary, bind_path):  # this process may have listened there before
                Path(stale).unlink(missing_ok=True)
            listener = undo.enter_context(bind_unix_socket(bind_path, mode=0o600))
            listener.setblocking(False)
            listener.listen(BACKLOG)
            if pid is not None:
                os.symlink(f"/proc/{pid}/root{bind_path}", temporary)
            inode = os.lstat(temporary).st_ino
            os.rename(temporary, path)
            undo.pop_all()
    except OSError as error:
        raise HostError(f"cannot listen on {path}: {error.strerror}") from error
    return DriverSocket(socket=listener, inode=inode)


def listen_early(arguments: Sequence[str]) -> dict[str, DriverSocket]:
    """Open a managed plugin's sockets before the command line is parsed, and return them by path.

    After a failure the plugin tries again later and logs the error.
    """
    if "--managed" not in arguments:
        return {}
    path = f"{PLUGIN_SOCKET_DIRECTORY}/{SWARM_SOCKET}"
    try:
        return {path: listen(path)}
    except HostError:
        return {}


def _remove_stale_directories() -> None:
    """Remove the socket directories of earlier processes of this container."""
    with suppress(FileNotFoundError):
        for entry in os.scandir(_OWN_DIRECTORIES):
            if entry.path != _OWN_DIRECTORY:
                shutil.rmtree(entry.path, ignore_errors=True)


def _find_host_pid(processes: str) -> str | None:
    """Return this process's PID on the host; None if the host's /proc is not visible."""
    try:
        return os.readlink(f"{processes}/self")
    except OSError:
        return None


def _is_alive(path: str, processes: str) -> bool:
    try:
        return has_listener(resolve_plugin_socket(path, processes))
    except OSError as error:
        return isinstance(error, TimeoutError)
