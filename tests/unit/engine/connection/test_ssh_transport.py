"""Docker over ssh. A script replaces ssh, and connects to a local socket."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from pytest_mock import MockerFixture

from tests.fakes.docker_api import FakeDockerApi, running_docker
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine.connection import transport
from weave_cli.engine.connection.client import open_docker, read_engine_facts, read_info
from weave_cli.engine.connection.sdk import get_sdk
from weave_cli.engine.connection.ssh_transport import ssh_command
from weave_cli.engine.connection.streams import open_stream

_SSH = """#!{python} -S
import os, select, socket, sys
open({log!r}, "a").write(" ".join(sys.argv[1:]) + "\\n")
there = socket.socket(socket.AF_UNIX)
there.connect({engine!r})
while True:
    for ready in select.select([0, there], [], [])[0]:
        data = os.read(0, 65536) if ready == 0 else there.recv(65536)
        if not data:
            sys.exit()
        there.sendall(data) if ready == 0 else os.write(1, data)
"""
_ADDRESS = "ssh://me@nowhere.invalid:2222"


def _install(directory: Path, monkeypatch: pytest.MonkeyPatch, script: str) -> None:
    """Make the script the only program in PATH, so that nothing leaves this machine."""
    programs = directory / "programs"
    programs.mkdir()
    (programs / "ssh").write_text(script)
    (programs / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", str(programs))


@pytest.fixture
def settings() -> Iterator[Settings]:
    settings = read_settings({"DOCKER_HOST": _ADDRESS})
    yield settings
    get_sdk(settings, 1).close()


@pytest.fixture
def api(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as running:
        running.keeps_connections = True
        running.responses["/version"] = {"Version": "28.5.2", "ApiVersion": "1.51"}
        running.responses["/v1.51/version"] = running.responses["/version"]
        running.responses["/v1.51/info"] = running.responses["/info"] = {"ServerVersion": "28.5.2"}
        log = str(tmp_path / "log")
        _install(tmp_path, monkeypatch, _SSH.format(python=sys.executable, log=log, engine=str(running.path)))
        yield running


def test_every_client_reaches_docker_through_ssh(
    api: FakeDockerApi, settings: Settings, tmp_path: Path
) -> None:
    assert read_info(settings) == {"ServerVersion": "28.5.2"}
    client = open_docker(settings)
    assert read_engine_facts(client).version == "28.5.2"
    client.close()
    with pytest.raises(DockerError, match="page not found"):
        open_stream(settings, "/containers/web/attach")
    commands = (tmp_path / "log").read_text().splitlines()
    assert set(commands) == {
        "-l me -p 2222 -oConnectTimeout=30 -T -- nowhere.invalid docker system dial-stdio"
    }


def test_calls_reuse_an_open_connection(
    api: FakeDockerApi, settings: Settings, tmp_path: Path, mocker: MockerFixture
) -> None:
    connections = mocker.spy(transport, "connect_by_ssh")
    read_engine_facts(open_docker(settings))
    for _ in range(3):
        assert read_info(settings)
    assert len((tmp_path / "log").read_text().splitlines()) == 1
    connections.spy_return.shutdown(socket.SHUT_RDWR)
    assert read_info(settings)
    assert len((tmp_path / "log").read_text().splitlines()) == 2


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo 'debug' >&2; echo 'me@nowhere: Permission denied (publickey).' >&2; exit 255", "publickey"),
        ("echo 'bash: line 1: docker: command not found' >&2; exit 127", "docker: command not found"),
        ("exit 1", "ssh exited with status 1"),
        ("printf 'Welcome!\\r\\n\\r\\n'", "not from Docker"),
    ],
)
def test_ssh_error_output_is_reported(
    script: str, reason: str, settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _install(tmp_path, monkeypatch, f"#!/bin/sh\n{script}\n")
    for connect in (lambda: read_info(settings), lambda: open_docker(settings)):
        with pytest.raises(DockerError, match=reason) as caught:
            connect()
        assert caught.value.message.startswith(f"cannot reach Docker at {_ADDRESS}: ")
        assert "ssh" in (caught.value.hint or "")


def test_missing_ssh_program_is_reported(
    settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(DockerError, match="cannot run ssh: No such file"):
        read_info(settings)


@pytest.mark.parametrize(
    ("address", "arguments"),
    [
        ("ssh://There", ["--", "There", "docker system dial-stdio"]),
        ("ssh://a%40b@h", ["-l", "a@b", "--", "h", "docker system dial-stdio"]),
        ("ssh://[fd00::1]:22", ["-p", "22", "--", "fd00::1", "docker system dial-stdio"]),
        ("ssh://h/", ["--", "h", "docker system dial-stdio"]),
        ("ssh://h/run/a.sock", ["--", "h", "docker --host=unix:///run/a.sock system dial-stdio"]),
        ("ssh://h/a;b", ["--", "h", "docker --host=unix://'/a;b' system dial-stdio"]),
    ],
)
def test_command_matches_the_docker_cli(address: str, arguments: list[str]) -> None:
    command = ssh_command(address)
    assert [
        argument for argument in command if argument not in ("ssh", "-T", "-oConnectTimeout=30")
    ] == arguments


@pytest.mark.parametrize("address", ["ssh://", "ssh://me:secret@h", "ssh://h?x=1", "ssh://h:port"])
def test_invalid_address_is_refused(address: str) -> None:
    with pytest.raises(ValueError):
        ssh_command(address)


def test_rejected_api_version_needs_no_second_login(api, settings, tmp_path, monkeypatch):
    monkeypatch.setattr("weave_cli.engine.connection.api_version._newest", {})
    api.versions = ("1.12", "1.41")
    assert read_info(settings) == {"ServerVersion": "28.5.2"}
    assert api.requests[-2:] == ["GET /v1.44/info", "GET /v1.41/info"]
    assert len((tmp_path / "log").read_text().splitlines()) == 1
