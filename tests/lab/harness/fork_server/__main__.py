"""The server. Each command runs in the namespaces, directory and environment of its client."""

from __future__ import annotations

import ctypes
import gc
import importlib
import marshal
import os
import pkgutil
import select
import signal
import socket
import struct
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

from weave_cli.__main__ import main

_PACKAGES: Final = ("attach", "base", "cli", "deploy", "engine", "host", "lifecycle", "net", "router_api")
_NAMESPACES: Final = ("cgroup", "ipc", "net", "pid", "uts", "mnt")
_PROGRAM: Final = Path(sys.prefix, "bin", "weave")
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def _preload() -> None:
    sys.path[0] = str(_PROGRAM.parent)
    for name in _PACKAGES:
        package = importlib.import_module(f"weave_cli.{name}")
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    importlib.import_module("pyroute2")  # commands import it on first use
    gc.freeze()


def _accept(listener: socket.socket) -> socket.socket:
    """Return in a new process for each client."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
        client, _ = listener.accept()
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            listener.close()
            return client
        client.close()
    sys.exit(0)


def _take_place_of(client: socket.socket) -> None:
    request = b""
    streams: list[int] = []
    while not streams:
        data, streams, _, _ = socket.recv_fds(client, 1 << 16, 3)
        if not data:
            os._exit(0)
        request += data
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    pid, _, _ = struct.unpack("3i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    for namespace in [os.open(f"/proc/{pid}/ns/{name}", os.O_RDONLY) for name in _NAMESPACES]:
        if _LIBC.setns(namespace, 0) != 0:
            raise OSError(ctypes.get_errno(), "cannot enter the host")
        os.close(namespace)
    arguments, variables, directory, umask = marshal.loads(request)
    sys.argv[:] = [str(_PROGRAM), *arguments]
    os.environb.clear()
    os.environb.update(variables)
    os.chdir(directory)
    os.umask(umask)


def _report_exit(command: int, client: socket.socket) -> NoReturn:
    """Send the command's exit status. Kill it if the client goes first, as on a timeout."""
    if client.fileno() in select.select([client.fileno(), os.pidfd_open(command)], [], [])[0]:
        with suppress(ProcessLookupError):
            os.killpg(command, signal.SIGKILL)
    status = os.waitstatus_to_exitcode(os.waitpid(command, 0)[1])
    with suppress(OSError):
        client.sendall(bytes([status if status >= 0 else 128 - status]))
    os._exit(0)


def _serve() -> None:
    _preload()
    with _accept(socket.socket(fileno=int(sys.argv[1]))) as client:
        _take_place_of(client)
        if command := os.fork():  # only a child is in the host's PID namespace
            _report_exit(command, client)
    os.setsid()
    Path("/proc/self/comm").write_text(_PROGRAM.name)
    try:
        main()
    except SystemExit as stop:
        # An ordinary exit would free all modules, and so copy most of the server's memory.
        if isinstance(stop.code, int) and threading.active_count() == 1:
            with suppress(OSError):
                sys.stdout.flush()
                sys.stderr.flush()
                os._exit(stop.code)
        raise


if __name__ == "__main__":
    _serve()
