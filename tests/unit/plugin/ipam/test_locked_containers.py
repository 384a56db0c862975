"""Detection of locked containers."""

from __future__ import annotations

import socket
import threading
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.plugin.ipam.last_address import find_locked


def test_finds_containers_whose_inspect_blocks(served_engine: FakeEngine) -> None:
    unlocked, responded = threading.Event(), threading.Event()

    def on_read(path: str) -> None:
        if path.startswith("/containers/locked"):
            unlocked.wait(60)
            responded.set()

    served_engine.on_read = on_read
    served_engine.add("one")
    served_engine.add("two")
    settings = read_settings()
    assert find_locked(settings, [], 1) == frozenset()
    assert find_locked(settings, ["one", "two"], 10) == frozenset()
    assert find_locked(settings, ["locked1", "one", "locked2", "two"], 16) == {"locked1", "locked2"}
    assert not responded.is_set(), "it did not wait for the responses"
    unlocked.set()


def test_unresponsive_engine_is_an_error(tmp_path: Path) -> None:
    path = str(tmp_path / "docker.sock")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        with pytest.raises(DockerError, match="did not respond"):
            find_locked(read_settings({"DOCKER_HOST": f"unix://{path}"}), ["one"], 0.1)


def test_failed_request_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    def open_broken(_settings: Settings) -> socket.socket:
        connection, other_end = socket.socketpair()
        other_end.close()
        return connection

    monkeypatch.setattr("weave_cli.engine.connection.streams.connect", open_broken)
    with pytest.raises(DockerError, match="Broken pipe"):
        find_locked(read_settings({}), ["one"], 0.1)
