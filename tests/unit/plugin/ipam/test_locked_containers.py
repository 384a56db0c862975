"""Detection of locked containers, against a socket that responds like Docker."""

from __future__ import annotations

import http.client
import socket
import socketserver
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.plugin.ipam import start_detection
from weave_cli.plugin.ipam.start_detection import find_locked


class _Engine(socketserver.ThreadingUnixStreamServer):
    """Responds immediately, unless the container's name begins with `locked`."""

    daemon_threads = True
    block_on_close = False


class _Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        if b"/containers/locked" in self.rfile.readline():
            time.sleep(3)
        with suppress(BrokenPipeError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


def test_finds_containers_whose_inspect_blocks(tmp_path: Path) -> None:
    path = str(tmp_path / "docker.sock")
    settings = read_settings({"DOCKER_HOST": f"unix://{path}"})
    with _Engine(path, _Handler) as engine:
        threading.Thread(target=engine.serve_forever, daemon=True).start()
        assert find_locked(settings, [], 1) == frozenset()
        assert find_locked(settings, ["one", "two"], 10) == frozenset()
        began = time.monotonic()
        assert find_locked(settings, ["one", "locked1", "two"], 10) == {"locked1"}
        assert time.monotonic() - began < 3  # it did not wait for the response
        assert find_locked(settings, ["locked1", "locked2", "one"], 0.5) == {"locked1", "locked2"}
        engine.shutdown()


def test_unresponsive_engine_is_an_error(tmp_path: Path) -> None:
    path = str(tmp_path / "docker.sock")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        with pytest.raises(DockerError, match="did not respond"):
            find_locked(read_settings({"DOCKER_HOST": f"unix://{path}"}), ["one"], 0.1)


def test_failed_request_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    def open_broken(_settings: Settings) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("docker")
        connection.sock, other_end = socket.socketpair()
        other_end.close()
        return connection

    monkeypatch.setattr(start_detection, "open_connection", open_broken)
    with pytest.raises(DockerError, match="Broken pipe"):
        find_locked(read_settings({}), ["one"], 0.1)
