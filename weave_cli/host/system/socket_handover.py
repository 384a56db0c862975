"""Keeps the sockets of weaveDNS and discovery open while `weave relaunch` replaces the router.

Requests then wait in the socket. A closed one would refuse them at once. The old router leaves each socket
with the command, and the new one collects it. If that fails, it opens a new one.
"""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.host_files import on_host
from weave_cli.base.unix_connection import connect_unix
from weave_cli.host.system.unix_sockets import bind_unix_socket

_PATH: Final = f"{ROUTER_DIRECTORY}/handover.sock"
_TIMEOUT_S: Final = 5.0
#: The key of weaveDNS's socket.
_DNS: Final = "\0"
_MAX_KEY_BYTES: Final = 1024


@contextmanager
def serve_handover() -> Iterator[None]:
    """Hold the sockets that a router leaves, until another collects them or the context ends."""
    path = on_host(_PATH)
    with ExitStack() as stack:
        with suppress(OSError):
            listener = stack.enter_context(bind_unix_socket(path, mode=0o600))
            stack.callback(path.unlink, missing_ok=True)
            listener.listen()
            thread = threading.Thread(target=_serve, args=(listener,), name="handover", daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(listener.shutdown, socket.SHUT_RDWR)
        yield


def is_handover_served() -> bool:
    return os.path.exists(_PATH)


def leave_socket(sock: socket.socket, key: str = _DNS) -> None:
    """Give the command a copy of the socket."""
    _close_all(_exchange(key, [sock.fileno()]))


def collect_socket(key: str = _DNS) -> socket.socket | None:
    """Return the socket that the previous router left, if any."""
    descriptors = _exchange(key, []) if is_handover_served() else []
    if not descriptors:
        return None
    os.set_inheritable(descriptors[0], False)
    return socket.socket(fileno=descriptors[0])


def _exchange(key: str, descriptors: list[int]) -> list[int]:
    """Send descriptors to the command, and return those that it held under this key."""
    received: list[int] = []
    with suppress(OSError), connect_unix(_PATH, _TIMEOUT_S) as connection:
        socket.send_fds(connection, [key.encode()], descriptors)
        received = socket.recv_fds(connection, 1, 1)[1]
        connection.recv(1)  # wait until it has closed its copy, which would keep the port in use
    return received


def _serve(listener: socket.socket) -> None:
    held: dict[bytes, list[int]] = {}
    with suppress(OSError):  # the listener was shut down
        while True:
            with listener.accept()[0] as connection:
                previous = []
                with suppress(OSError):
                    connection.settimeout(_TIMEOUT_S)
                    key, received, *_ = socket.recv_fds(connection, _MAX_KEY_BYTES, 1)
                    previous = held.get(key, [])
                    held[key] = received
                    socket.send_fds(connection, [b"\0"], previous)
                _close_all(previous)
    for descriptors in held.values():
        _close_all(descriptors)


def _close_all(descriptors: list[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
