"""Serves a `FakeEngine` over HTTP on a Unix socket."""

from __future__ import annotations

import json
import re
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingMixIn, UnixStreamServer
from typing import Any, Final

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.settings import Settings, read_settings


@dataclass(slots=True)
class FakeDockerApi:
    """A running server. It serves GET requests from `responses`, then from `engine`; others get 404."""

    path: Path
    engine: FakeEngine = field(default_factory=FakeEngine)
    responses: dict[str, Any] = field(default_factory=dict)
    """Canned bodies by path, with or without API version or query. Bytes are sent unchanged."""
    statuses: dict[str, int] = field(default_factory=dict)
    """The status of canned responses, if not 200."""
    requests: list[str] = field(default_factory=list)
    """Every request received, as `METHOD PATH`."""
    versions: tuple[str, str] = ("1.12", "1.52")
    """The lowest and highest accepted API version."""
    keeps_connections: bool = False
    """Whether a connection serves more than one request, as with a real engine."""

    def settings(self, **variables: str) -> Settings:
        return read_settings({"DOCKER_HOST": f"unix://{self.path}", **variables})


_VERSIONED: Final = re.compile(r"/v(\d+\.\d+)(/.*)")


def _version_error(version: str, lowest: str, highest: str) -> str | None:
    if _parse_version(version) < _parse_version(lowest):
        return (
            f"client version {version} is too old. Minimum supported API version is {lowest},"
            " please upgrade your client to a newer version"
        )
    if _parse_version(version) > _parse_version(highest):
        return f"client version {version} is too new. Maximum supported API version is {highest}"
    return None


def _parse_version(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def split_version(target: str) -> tuple[str, str]:
    """The API version of a request, which may be empty, and the rest of its target."""
    match = _VERSIONED.fullmatch(target)
    return (match[1], match[2]) if match else ("", target)


def route(api: FakeDockerApi, method: str, target: str) -> tuple[int, Any]:
    """The status and body of the response to a request."""
    version, path = split_version(target)
    if version and (error := _version_error(version, *api.versions)):
        return 400, {"message": error}
    if method != "GET":
        return 404, {"message": "page not found"}
    for key in (target, path, path.partition("?")[0]):
        if key in api.responses:
            return api.statuses.get(key, 200), api.responses[key]
    return api.engine.get(path)


class _Server(ThreadingMixIn, UnixStreamServer):
    daemon_threads = True
    request_queue_size = 64

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), ConnectionError):  # clients may leave without the response
            super().handle_error(request, client_address)


@contextmanager
def running_docker(directory: Path) -> Iterator[FakeDockerApi]:
    """Serve on a socket in `directory` until the block ends."""
    api = FakeDockerApi(directory / "docker.sock")

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_HEAD(self) -> None:
            self._respond()

        def do_GET(self) -> None:
            self._respond()

        def do_POST(self) -> None:
            self._respond()

        def _respond(self) -> None:
            api.requests.append(f"{self.command} {self.path}")
            if "//" in self.path.partition("?")[0]:  # Docker redirects before it looks at the version
                self.send_response(301)
                self.send_header("Location", self.path.replace("//", "/", 1))
                self.send_header("Content-Length", "0")
                self.send_header("Connection", "close")
                self.end_headers()
                return
            status, document = route(api, self.command, self.path)
            body = document if isinstance(document, bytes) else json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Api-Version", api.versions[1])
            self.send_header("Content-Length", str(len(body)))
            if not api.keeps_connections:
                self.send_header("Connection", "close")
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        def address_string(self) -> str:
            return "client"

        def log_message(self, *_: Any) -> None:
            pass

    with _Server(str(api.path), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield api
        finally:
            server.shutdown()
            thread.join()
