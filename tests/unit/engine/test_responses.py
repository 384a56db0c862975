"""Redirects, versions and events, against scripted responses on a real socket."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine.connection import client
from weave_cli.engine.connection.response_head import read_head
from weave_cli.engine.events import ContainerEvent, EventStream
from weave_cli.engine.lookup import inspect_container


def _response(status: str, body: str = "", headers: str = "") -> str:
    return f"HTTP/1.1 {status}\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}"


_PING = _response("200 OK", "OK", "Server: Docker/28.5.2 (linux)\r\nApi-Version: 1.51\r\n")


@contextmanager
def _engine(directory: Path, *responses: str) -> Iterator[tuple[Settings, list[str]]]:
    """Send one response on each connection, and wait until the client closes it. Records the targets."""
    targets: list[str] = []

    def serve() -> None:
        for response in responses:
            with listener.accept()[0] as connection, suppress(ConnectionResetError):
                targets.append(read_head(connection).decode().split()[1])
                connection.sendall(response.encode())
                connection.recv(1)

    with socket.socket(socket.AF_UNIX) as listener:
        listener.settimeout(10)
        listener.bind(str(directory / "sock"))
        listener.listen()
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield read_settings({"DOCKER_HOST": f"unix://{directory}/sock"}), targets
        thread.join()


def test_version_comes_from_the_ping_and_redirects_are_followed(tmp_path: Path) -> None:
    moved = _response("301 Moved Permanently", headers="Location: /v1.51/containers/web/json\r\n")
    with _engine(tmp_path, _PING, moved, _response("200 OK", "{}")) as (settings, targets):
        assert inspect_container(client.open_docker(settings), "/web") == {}
    assert targets == ["/_ping", "/v1.51/containers//web/json", "/v1.51/containers/web/json"]


def test_silent_engine_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with _engine(tmp_path, "") as (settings, _):
        monkeypatch.setattr(client, "_RESPONSE_TIMEOUT_S", 0.05)
        with pytest.raises(DockerError, match="cannot inspect container web: Docker did not respond"):
            inspect_container(client.Docker(settings, "1.51"), "web")


def test_refused_subscription_fails_at_once(tmp_path: Path) -> None:
    with _engine(tmp_path, _response("403 Forbidden", '{"message": "denied"}')) as (settings, _):
        with pytest.raises(DockerError, match="cannot subscribe to Docker's events: denied"):
            EventStream(client.Docker(settings, "1.51"))


def test_404_of_a_reverse_proxy_is_not_a_missing_container(tmp_path: Path) -> None:
    with _engine(tmp_path, _response("404 Not Found", "<html>")) as (settings, _):
        with pytest.raises(DockerError, match="unexpected response 404 Not Found"):
            inspect_container(settings, "web")


def test_events_arrive_one_by_one_until_the_stream_is_closed(tmp_path: Path) -> None:
    pieces = ('{"Type": "container", "Action": "st', 'art", "Actor": {"ID": "c"}}\n')
    chunks = "".join(f"{len(piece):x}\r\n{piece}\r\n" for piece in pieces)
    with _engine(tmp_path, f"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}") as (settings, _):
        stream = EventStream(client.Docker(settings, "1.51"))
        events = iter(stream)
        assert next(events) == ContainerEvent("start", "c")
        stream.close()
        assert list(events) == []
