from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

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
