"""The unix sockets on which Docker calls the plugin.

If a socket file has no listener, or a driver no socket, Docker takes 15 s or more for each call that needs
the driver. So stopping the plugin includes removing its sockets and networks.
"""

from __future__ import annotations

import json
import socket
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Final, Literal

from weave_cli.base.constants import (
    HOST_PROC_MOUNT,
    LEAKS_CALL,
    MESH_DRIVER,
    PLUGIN_DRIVERS,
    PLUGIN_SOCKET_DIRECTORY,
    SWARM_SOCKET,
)
from weave_cli.base.host_files import resolve_plugin_socket
from weave_cli.base.http_exchange import EXCHANGE_ERRORS, exchange
from weave_cli.base.unix_connection import connect_unix
from weave_cli.router_api.report.leaks import Leaks

DIRECTORY: Final = Path(PLUGIN_SOCKET_DIRECTORY)

_TIMEOUT_S: Final = 2.0


def is_plugin_listening(*, directory: Path = DIRECTORY) -> bool:
    return _responds(directory / f"{MESH_DRIVER}.sock")


def find_socket_state(path: Path) -> Literal["responds", "silent", "dead"] | None:
    """Probe a socket. silent: accepts but does not respond; dead: no listener; None: not a socket."""
    if not Path(resolve_plugin_socket(path, HOST_PROC_MOUNT)).is_socket():
        return None
    if _responds(path):
        return "responds"
    return "silent" if has_listener(path) else "dead"


def read_leaks(*, directory: Path = DIRECTORY) -> Leaks | None:
    """Return the plugin's leak counters; None if it does not respond or does not report any."""
    counts = json.loads(_call(directory / f"{MESH_DRIVER}.sock", LEAKS_CALL) or "{}")
    if "suspected" not in counts:
        return None
    return Leaks(suspected=counts["suspected"], removed=counts["removed"])


def _responds(path: Path) -> bool:
    return _call(path, "Plugin.Activate") is not None


def _call(path: Path, call: str) -> bytes | None:
    """Call the plugin and return the body of its response; None if the call fails."""
    try:
        response, body = exchange(_connect(path), "POST", f"/{call}", {})
    except EXCHANGE_ERRORS:
        return None
    return body if response.status == HTTPStatus.OK else None


def _connect(path: Path) -> socket.socket:
    return connect_unix(resolve_plugin_socket(path, HOST_PROC_MOUNT), _TIMEOUT_S)


def list_sockets(*, directory: Path = DIRECTORY) -> list[Path]:
    """Return the sockets of our drivers, with or without a listener, and dangling links."""
    paths = (directory / f"{driver}.sock" for driver in PLUGIN_DRIVERS)
    return [path for path in paths if path.is_socket() or path.is_symlink()]


def remove_dead_sockets(*, directory: Path = DIRECTORY) -> None:
    """Remove the sockets of our drivers that have no listener."""
    for path in list_sockets(directory=directory):
        if not has_listener(path):
            path.unlink(missing_ok=True)


def is_swarm_plugin_listening() -> bool:
    """Return whether the managed plugin responds. Its socket is in a directory named after its ID."""
    return any(_responds(path) for path in DIRECTORY.glob(f"*/{SWARM_SOCKET}"))


def has_listener(path: Path) -> bool:
    with suppress(OSError), _connect(path):
        return True
    return False
