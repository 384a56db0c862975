"""Substitutes for a stopped plugin: a spec file that fails fast, and a server that accepts every call.

Docker looks for the socket `<driver>.sock` and for a spec file of the driver, and retries for 15 s if it
finds neither. After a crash, it does so for each endpoint before it serves any request. A spec that names a
missing certificate fails at once, and the error message shows that name. The plugin later starts the
affected containers again (docs/reference/recovery.md#failed-starts).

The spec works only until Docker has reached the plugin once. Docker then remembers the socket, and retries
each call for 15 s while the plugin is stopped. So each `docker stop` or `docker start` of a container on its
networks waits, and nothing of ours runs that could prevent it.

The server uses `http.server` instead of aiohttp, because it runs in a synchronous command.
"""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import ABSENCE_FILE, PLUGIN_DRIVERS, PLUGIN_SOCKET_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter
from weave_cli.deploy.plugin_sockets import DIRECTORY, has_listener
from weave_cli.engine.restarts.plugin_handshake import IS_STOPPING, Handshake
from weave_cli.host.system.own_files import write_public_file

_SPEC_DIRECTORY: Final = Path("/etc/docker/plugins")
_POLL_S: Final = 0.05


def install_failfast_spec(reporter: Reporter) -> None:
    """Write the spec files that make Docker fail fast, unless the host has its own.

    If /etc is read-only, warn and continue.
    """
    directory = on_host(_SPEC_DIRECTORY)
    try:
        for driver in PLUGIN_DRIVERS:
            path = directory / f"{driver}.json"
            if not path.exists():
                write_public_file(path, _format_spec(driver))
    except OSError as error:
        reporter.notice(
            f"WARNING: cannot write to {directory}: {error.strerror}. Do not leave the plugin"
            " stopped: Docker would wait 15 s for it at each call."
        )


def list_missing_specs() -> list[str]:
    """Return the files that `install_failfast_spec` would write."""
    paths = (_SPEC_DIRECTORY / f"{driver}.json" for driver in PLUGIN_DRIVERS)
    return [str(path) for path in paths if not on_host(path).exists()]


def remove_failfast_spec() -> None:
    for path in list_failfast_specs():
        path.unlink(missing_ok=True)


def list_failfast_specs() -> list[Path]:
    """Return the spec files that weave wrote."""
    paths = [on_host(_SPEC_DIRECTORY) / f"{driver}.json" for driver in PLUGIN_DRIVERS]
    return [
        path for path in paths if path.is_file() and path.read_bytes() == _format_spec(path.stem).encode()
    ]


def _format_spec(driver: str) -> str:
    spec = {
        "Name": driver,
        "Addr": f"unix://{PLUGIN_SOCKET_DIRECTORY}/{driver}.sock",
        "TLSConfig": {"CAFile": ABSENCE_FILE},
    }
    return json.dumps(spec) + "\n"


_RESPONSES: Final = {
    "/Plugin.Activate": b'{"Implements":["NetworkDriver","IpamDriver"]}',
    "/NetworkDriver.GetCapabilities": b'{"Scope":"local"}',
    "/IpamDriver.GetDefaultAddressSpaces": (
        b'{"LocalDefaultAddressSpace":"weavelocal","GlobalDefaultAddressSpace":"weaveglobal"}'
    ),
}


@contextmanager
def serve_fallback(*, directory: Path = DIRECTORY) -> Iterator[None]:
    """Respond in place of a stopped plugin, so that Docker can delete networks and endpoints."""
    make_directory(directory, mode=0o755)
    with ExitStack() as stack:
        for driver in PLUGIN_DRIVERS:
            path = directory / f"{driver}.sock"
            if not has_listener(path):
                stack.enter_context(serve_fallback_at(path))
        yield


@contextmanager
def serve_fallback_at(path: Path) -> Iterator[None]:
    """Respond in place of a stopped plugin on one socket."""
    with ExitStack() as stack:
        path.unlink(missing_ok=True)
        stack.callback(path.unlink, missing_ok=True)
        server = stack.enter_context(FallbackServer(path))
        thread = threading.Thread(target=server.serve_forever, args=(_POLL_S,), name=f"fallback {path.name}")
        thread.start()
        stack.callback(thread.join)
        stack.callback(server.shutdown)
        stack.callback(server.finish_handshake)
        yield


class FallbackServer(ThreadingUnixStreamServer):
    """Responds in place of the plugin, so that Docker can delete networks and endpoints."""

    daemon_threads = True  # Docker keeps its connections open
    block_on_close = False

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _AcceptAllHandler)
        self.handshake = Handshake()
        self.handshake_lock = threading.Lock()

    def finish_handshake(self) -> None:
        """Refuse new handshakes, and wait for the end of one that has begun."""
        with self.handshake_lock:
            self.handshake.refuse_new()
        while self.handshake.is_pending(read_steady()):
            time.sleep(_POLL_S)

    def handle_error(self, *_: object) -> None:
        """Ignore clients that disconnect."""


class _AcceptAllHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: FallbackServer

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        call = self.path.removeprefix("/")
        with self.server.handshake_lock:
            is_admitted = self.server.handshake.admit(call, self.headers.get("Accept", ""), read_steady())
        if is_admitted:
            self._respond(HTTPStatus.OK, _RESPONSES.get(self.path, b"{}"))
        else:
            self._respond(HTTPStatus.INTERNAL_SERVER_ERROR, IS_STOPPING.encode())

    def _respond(self, status: HTTPStatus, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Log nothing."""
