from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.settings import read_settings
from weave_cli.deploy import proxy_beacon


@contextmanager
def _beacon(monkeypatch: pytest.MonkeyPatch, directory: Path, text: bytes) -> Iterator[None]:
    name = str(directory / "proxy.sock")
    monkeypatch.setattr(proxy_beacon, "PROXY_BEACON", name)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(name)
        listener.listen()

        def serve() -> None:
            caller, _ = listener.accept()
            with caller:
                caller.sendall(text)

        thread = threading.Thread(target=serve)
        thread.start()
        yield
        thread.join()


def test_proxy_is_found_through_its_beacon(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    with _beacon(monkeypatch, tmp_path, b"tcp://0.0.0.0:12375\nunix:///x\n"):
        assert proxy_beacon.find_proxy() == ("tcp://0.0.0.0:12375", "unix:///x")
    assert proxy_beacon.find_proxy() is None


def test_only_valid_addresses_reach_the_shell(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    bad = b"tcp://h:1;id\nunix:///x;id\nunix:///$(id)\nunix:///a b\n`id`\nunix:///x\x1b[2J\ntcp://[::1]:5\n"
    with _beacon(monkeypatch, tmp_path, bad):
        assert proxy_beacon.find_proxy() == ("tcp://[::1]:5",)


@pytest.mark.parametrize(("age_s", "found"), [(1, ("unix:///x",)), (3600, None)])
def test_only_a_proxy_that_has_just_started_is_waited_for(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, age_s: int, found: tuple[str] | None
) -> None:
    """A container that has only Docker's socket never sees the beacon."""
    started_at = datetime.fromtimestamp(time.time() - age_s, UTC).isoformat()
    engine.add_ours("weaveproxy", command=("-H=unix:///x",), started_at=started_at)
    monkeypatch.setattr(proxy_beacon, "find_proxy", Mock(side_effect=[None, ("unix:///x",)]))
    assert proxy_beacon.wait_for_proxy(read_settings({})) == found
