"""The unix sockets on which Docker calls the plugin.

If a socket file has no listener, or a driver no socket, Docker takes 15 s or more for each call that needs
the driver. So whoever stops the plugin has to remove its sockets and networks.
"""

from __future__ import annotations

import http.client
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, Literal

from weave_cli.base.names import (
    GLOBAL_DRIVER,
    HOST_PROCESSES,
    LEAKS_CALL,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    SWARM_SOCKET,
)
from weave_cli.base.plugin_sockets import follow
from weave_cli.router_api.report.leaks import Leaks

DIRECTORY: Final = Path(PLUGIN_SOCKET_DIRECTORY)

_CONNECT_TIMEOUT_S: Final = 2.0


def is_plugin_listening(*, directory: Path = DIRECTORY) -> bool:
    return _answers(directory / f"{MESH_DRIVER}.sock")


def find_socket_state(path: Path) -> Literal["answers", "silent", "dead"] | None:
    """silent: accepts connections but does not answer; dead: nobody accepts; None: not a socket."""
    if not Path(follow(path, HOST_PROCESSES)).is_socket():
        return None
    if _answers(path):
        return "answers"
    return "silent" if _accepts(path) else "dead"


def read_leaks(*, directory: Path = DIRECTORY) -> Leaks | None:
    """What the plugin reports as left behind; None if no plugin answers, or one that does not count."""
    text = _ask(directory / f"{MESH_DRIVER}.sock", LEAKS_CALL)
    if text is None:
        return None
    import json  # imported late: not needed without a plugin

    told = json.loads(text)
    if "suspected" not in told:
        return None
    return Leaks(suspected=told["suspected"], removed=told["removed"])


def _answers(path: Path) -> bool:
    return _ask(path, "Plugin.Activate") is not None


def _ask(path: Path, call: str) -> bytes | None:
    """The body of a successful response, else None."""
    connection = http.client.HTTPConnection("plugin", timeout=_CONNECT_TIMEOUT_S)
    with socket.socket(socket.AF_UNIX) as opened:
        opened.settimeout(_CONNECT_TIMEOUT_S)
        try:
            opened.connect(follow(path, HOST_PROCESSES))
            connection.sock = opened
            connection.request("POST", f"/{call}")
            response = connection.getresponse()
            body = response.read()
            return body if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None


def list_sockets(*, directory: Path = DIRECTORY) -> list[Path]:
    """Sockets of our drivers, with or without listener, and dangling links."""
    paths = (directory / f"{driver}.sock" for driver in (MESH_DRIVER, GLOBAL_DRIVER))
    return [path for path in paths if path.is_socket() or path.is_symlink()]


def remove_dead_sockets(*, directory: Path = DIRECTORY) -> None:
    """Remove the sockets of our drivers that have no listener."""
    for path in list_sockets(directory=directory):
        if not _accepts(path):
            path.unlink(missing_ok=True)


@contextmanager
def answer_for_plugin(*, directory: Path = DIRECTORY) -> Iterator[None]:
    """Answer Docker in place of a plugin that does not run, so that networks and endpoints can be deleted."""
    directory.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        for driver in (MESH_DRIVER, GLOBAL_DRIVER):
            path = directory / f"{driver}.sock"
            if not _accepts(path):
                stack.enter_context(answer_on_socket(path))
        yield


@contextmanager
def answer_on_socket(path: Path) -> Iterator[None]:
    # Imported late: http.server is slow to import, and `weave status` needs this module.
    from weave_cli.deploy.plugin_fallback import FallbackServer

    with ExitStack() as stack:
        path.unlink(missing_ok=True)
        stack.callback(path.unlink, missing_ok=True)
        server = FallbackServer(path)
        stack.callback(server.server_close)
        thread = threading.Thread(target=server.serve_forever, args=(0.05,), name=f"fallback {path.name}")
        thread.start()
        stack.callback(thread.join)
        stack.callback(server.shutdown)
        yield


def is_swarm_plugin_listening() -> bool:
    """Whether the managed plugin answers; Docker names the directory of its socket after the plugin's ID."""
    return any(_answers(path) for path in DIRECTORY.glob(f"*/{SWARM_SOCKET}"))


def _accepts(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as opened, suppress(OSError):
        opened.settimeout(_CONNECT_TIMEOUT_S)
        opened.connect(follow(path, HOST_PROCESSES))
        return True
    return False
