"""The proxy's TCP ports are as strict, and as narrow, as those of Docker's daemon."""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.launch.proxy import choose_tls, find_usual_places
from weave_cli.cli.launch.proxy_daemon import DaemonApi, interpret, read_daemon
from weave_cli.deploy.launch_options import make_launch_options
from weave_cli.host.system.socket_server import Server, find_server

_PLAIN, _ANYBODY, _VERIFIED = (False, False), (True, False), (True, True)
_VERIFY = {"DOCKER_TLS_VERIFY": "1"}


def _server(*words: str, **environment: str) -> Server:
    return Server(
        pid=17, arguments=("/usr/bin/dockerd", *words), environment=environment, directory="/", age_s=0
    )


def _api(*, has_tls: bool = False, verifies: bool = False, addresses: tuple[str, ...] = ()) -> DaemonApi:
    return DaemonApi(has_tls=has_tls, verifies=verifies, files={}, addresses=addresses)


@pytest.mark.parametrize(
    ("words", "file", "environment", "demands"),
    [
        # What clients met at the port of Docker 20.10.24 and 29.7.2, started in this way.
        ("--tls", {}, {}, _VERIFIED),
        ("--tls --tlsverify=false", {}, {}, _ANYBODY),
        ("--tlsverify=false", {}, {}, _ANYBODY),
        ("--tls=false --tlsverify", {}, {}, _VERIFIED),
        ("--tls=false", {}, {}, _PLAIN),
        ("--tls=false", {}, _VERIFY, _VERIFIED),
        ("", {}, _VERIFY, _PLAIN),
        ("--tls", {}, _VERIFY, _VERIFIED),
        ("--tlsverify=false", {}, _VERIFY, _ANYBODY),
        ("", {"tls": True}, {}, _VERIFIED),
        ("", {"tls": True, "tlsverify": False}, {}, _ANYBODY),
        ("", {"tlsverify": False}, {}, _ANYBODY),
        ("", {"tls": False, "tlsverify": True}, {}, _VERIFIED),
        ("", {"tls": False, "tlsverify": False}, {}, _ANYBODY),
        ("", {"tls": False}, _VERIFY, _PLAIN),
        ("", {"tlsverify": False}, _VERIFY, _ANYBODY),
        ("--tls", {"tlsverify": False}, {}, _ANYBODY),
        ("--tlsverify=false", {"tls": True}, {}, _ANYBODY),
        ("--tlsverify", {"tls": False}, {}, _VERIFIED),
        ("--tlsverify=false", {"tls": False}, {}, _ANYBODY),
        ("--tls=false", {"tlsverify": True}, {}, _VERIFIED),
        ("-D -H unix:///x --log-level warn", {}, {}, _PLAIN),
    ],
)
def test_who_gets_in_at_dockers_own_port(
    tmp_path: Path, words: str, file: Mapping[str, Any], environment: Mapping[str, str], demands: object
) -> None:
    (tmp_path / "daemon.json").write_text(json.dumps(file))

    found = interpret(_server(f"--config-file={tmp_path}/daemon.json", *words.split(), **environment))

    assert (found.has_tls, found.verifies) == demands


def test_certificates_are_those_of_docker(tmp_path: Path) -> None:
    (tmp_path / "daemon.json").write_text(json.dumps({"tls": True, "tlscert": "/c/cert.pem", "tlskey": "k"}))
    configured = interpret(_server("--config-file", f"{tmp_path}/daemon.json"))
    started = interpret(_server("--tls", "--tlscacert", "/c/ca.pem", DOCKER_CERT_PATH="/d", HOME="/h"))

    assert configured.files == {"tlscacert": None, "tlscert": "/c/cert.pem", "tlskey": "/k"}
    assert started.files == {"tlscacert": "/c/ca.pem", "tlscert": "/d/cert.pem", "tlskey": "/d/key.pem"}
    assert interpret(_server("--tls", HOME="/h")).files["tlskey"] == "/h/.docker/key.pem"


@pytest.mark.parametrize(
    ("words", "addresses"),
    [
        ("-H fd:// --containerd=/run/x.sock", ()),
        ("-H unix:///x -H tcp://0.0.0.0:2375", ("0.0.0.0",)),
        (
            "-Htcp://10.0.0.1:1 --host=[::]:2 --host tcp://:3 -H=tcp://",
            ("10.0.0.1", "::", *["127.0.0.1"] * 2),
        ),
    ],
)
def test_where_docker_listens_by_tcp(tmp_path: Path, words: str, addresses: tuple[str, ...]) -> None:
    (tmp_path / "daemon.json").write_text("")
    (tmp_path / "more.json").write_text(json.dumps({"hosts": ["unix:///x", "tcp://myhost:2375"]}))

    assert interpret(_server(f"--config-file={tmp_path}/daemon.json", *words.split())).addresses == addresses
    assert interpret(_server(f"--config-file={tmp_path}/more.json")).addresses == ("myhost",)


@pytest.mark.parametrize("content", ["{", None])
def test_configuration_that_cannot_be_read_is_not_taken_for_no_tls(
    tmp_path: Path, content: str | None
) -> None:
    path = tmp_path / "daemon.json"
    if content is None:
        path.mkdir()  # not even root reads that
    else:
        path.write_text(content)

    with pytest.raises(HostError, match=f"cannot read {path}, which says how Docker protects"):
        interpret(_server(f"--config-file={path}"))


def test_configuration_newer_than_docker_is_not_believed(tmp_path: Path) -> None:
    (tmp_path / "daemon.json").write_text("{}")

    with pytest.raises(HostError, match="was changed after Docker had started") as told:
        interpret(replace(_server(f"--config-file={tmp_path}/daemon.json"), age_s=60))
    assert "--tlsverify" in str(told.value.hint)


def test_another_process_is_not_taken_for_docker(tmp_path: Path) -> None:
    path = str(tmp_path / "docker.sock")
    settings = read_settings({"DOCKER_HOST": f"unix://{path}"})
    with pytest.raises(HostError, match="a process that cannot be seen answers"):
        read_daemon(settings)
    with socket.socket(socket.AF_UNIX) as opened:
        opened.bind(path)
        opened.listen()

        found = find_server(path)
        assert found is not None
        assert (found.pid, found.directory) == (os.getpid(), str(Path.cwd()))
        assert found.environment["PATH"] == os.environ["PATH"]
        assert 0 < found.age_s < time.clock_gettime(time.CLOCK_BOOTTIME)
        with pytest.raises(HostError, match=rf"\(pid {os.getpid()}\) answers at {path}, not dockerd"):
            read_daemon(settings)


def _certificates(directory: Path) -> Settings:
    for name in ("ca", "cert", "key"):
        (directory / f"{name}.pem").write_text("")
    return read_settings({"DOCKER_CERT_PATH": str(directory)})


def test_options_replace_what_docker_does(tmp_path: Path) -> None:
    settings = _certificates(tmp_path)
    anybody = {"tlscert": f"{tmp_path}/cert.pem", "tlskey": f"{tmp_path}/key.pem"}
    verified = anybody | {"tlscacert": f"{tmp_path}/ca.pem"}

    def choose(docker: DaemonApi | None = None, **options: Any) -> dict[str, str]:
        def read(_: Settings) -> DaemonApi:
            assert docker is not None, "nobody should ask"
            return docker

        return choose_tls(make_launch_options(**options), settings, read=read)

    assert choose(no_detect_tls=True) == {}
    assert choose(tls=True) == anybody
    assert choose(tlsverify=True) == verified
    assert choose(_api()) == {}
    assert choose(_api(), tlscert=f"{tmp_path}/cert.pem") == anybody
    assert choose(_api(), tlscacert=f"{tmp_path}/ca.pem") == verified


def test_certificates_alone_do_not_make_it_less_strict_than_docker(tmp_path: Path) -> None:
    settings = _certificates(tmp_path)
    names = {"tlscacert": "ca", "tlscert": "cert", "tlskey": "key"}
    files = {option: f"{tmp_path}/{name}.pem" for option, name in names.items()}
    docker = DaemonApi(has_tls=True, verifies=True, files=files, addresses=())

    chosen = choose_tls(
        make_launch_options(tlscert=files["tlscert"], tlskey=files["tlskey"]),
        settings,
        read=lambda _: docker,
    )

    assert chosen == files


def test_tls_fails_without_files(tmp_path: Path) -> None:
    settings = read_settings({"DOCKER_CERT_PATH": str(tmp_path)})

    with pytest.raises(UsageError, match=r"no file .*/cert\.pem"):
        choose_tls(make_launch_options(tlsverify=True), settings)


@pytest.mark.parametrize(
    ("client", "docker", "places"),
    [
        ("tcp://10.0.0.1:2375", ("0.0.0.0",), ["tcp://0.0.0.0:12375"]),
        ("tcp://10.0.0.1:2375", ("::",), ["tcp://0.0.0.0:12375"]),
        ("tcp://10.0.0.1:2375", ("127.0.0.1",), ["tcp://127.0.0.1:12375"]),
        ("tcp://h:2375", ("localhost", "10.0.0.1"), ["tcp://10.0.0.1:12375", "tcp://localhost:12375"]),
        ("tcp://127.0.0.1:2375", ("0.0.0.0",), ["tcp://127.0.0.1:12375"]),
        ("tcp://localhost:2375", ("10.0.0.1",), ["tcp://127.0.0.1:12375"]),
        ("tcp://[::1]:2375", ("::1",), ["tcp://127.0.0.1:12375"]),
        ("tcp://127.0.0.1:2375", (), ["unix:///var/run/weave/weave.sock"]),
    ],
)
def test_it_listens_no_wider_than_docker(client: str, docker: tuple[str, ...], places: list[str]) -> None:
    reporter = FakeReporter()
    settings = read_settings({"DOCKER_CLIENT_HOST": client})

    found = find_usual_places(settings, reporter, read=lambda _: _api(addresses=docker))

    assert [str(place) for place in found] == places
    is_narrower = places != ["tcp://0.0.0.0:12375"]
    assert len(reporter.notices) == is_narrower
    assert all("weave launch-proxy -H tcp://" in notice for notice in reporter.notices)
