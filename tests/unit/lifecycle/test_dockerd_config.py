"""The proxy's TCP ports get the same protection and addresses as those of dockerd."""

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
from weave_cli.deploy.config.launch_options import make_launch_options
from weave_cli.host.system.unix_sockets import Server, find_server
from weave_cli.lifecycle.checks.dockerd_config import DockerdConfig, derive_config, read_dockerd_config
from weave_cli.lifecycle.checks.proxy import choose_tls, find_default_listeners

_PLAIN, _UNVERIFIED, _VERIFIED = (False, False), (True, False), (True, True)
_VERIFY = {"DOCKER_TLS_VERIFY": "1"}


def _server(*arguments: str, **environment: str) -> Server:
    return Server(
        pid=17, arguments=("/usr/bin/dockerd", *arguments), environment=environment, directory="/", age_s=0
    )


def _config(
    *, has_tls: bool = False, verifies: bool = False, addresses: tuple[str, ...] = ()
) -> DockerdConfig:
    return DockerdConfig(has_tls=has_tls, verifies=verifies, files={}, addresses=addresses)


@pytest.mark.parametrize(
    ("arguments", "file", "environment", "expected"),
    [
        # As observed with Docker 20.10.24 and 29.7.2.
        ("--tls", {}, {}, _VERIFIED),
        ("--tls --tlsverify=false", {}, {}, _UNVERIFIED),
        ("--tlsverify=false", {}, {}, _UNVERIFIED),
        ("--tls=false --tlsverify", {}, {}, _VERIFIED),
        ("--tls=false", {}, {}, _PLAIN),
        ("--tls=false", {}, _VERIFY, _VERIFIED),
        ("", {}, _VERIFY, _PLAIN),
        ("--tls", {}, _VERIFY, _VERIFIED),
        ("--tlsverify=false", {}, _VERIFY, _UNVERIFIED),
        ("", {"tls": True}, {}, _VERIFIED),
        ("", {"tls": True, "tlsverify": False}, {}, _UNVERIFIED),
        ("", {"tlsverify": False}, {}, _UNVERIFIED),
        ("", {"tls": False, "tlsverify": True}, {}, _VERIFIED),
        ("", {"tls": False, "tlsverify": False}, {}, _UNVERIFIED),
        ("", {"tls": False}, _VERIFY, _PLAIN),
        ("", {"tlsverify": False}, _VERIFY, _UNVERIFIED),
        ("--tls", {"tlsverify": False}, {}, _UNVERIFIED),
        ("--tlsverify=false", {"tls": True}, {}, _UNVERIFIED),
        ("--tlsverify", {"tls": False}, {}, _VERIFIED),
        ("--tlsverify=false", {"tls": False}, {}, _UNVERIFIED),
        ("--tls=false", {"tlsverify": True}, {}, _VERIFIED),
        ("-D -H unix:///x --log-level warn", {}, {}, _PLAIN),
    ],
)
def test_tls_mode_matches_dockerd(
    tmp_path: Path, arguments: str, file: Mapping[str, Any], environment: Mapping[str, str], expected: object
) -> None:
    (tmp_path / "daemon.json").write_text(json.dumps(file))

    config = derive_config(
        _server(f"--config-file={tmp_path}/daemon.json", *arguments.split(), **environment)
    )

    assert (config.has_tls, config.verifies) == expected


def test_certificates_are_those_of_docker(tmp_path: Path) -> None:
    (tmp_path / "daemon.json").write_text(json.dumps({"tls": True, "tlscert": "/c/cert.pem", "tlskey": "k"}))
    configured = derive_config(_server("--config-file", f"{tmp_path}/daemon.json"))
    started = derive_config(_server("--tls", "--tlscacert", "/c/ca.pem", DOCKER_CERT_PATH="/d", HOME="/h"))

    assert configured.files == {"tlscacert": None, "tlscert": "/c/cert.pem", "tlskey": "/k"}
    assert started.files == {"tlscacert": "/c/ca.pem", "tlscert": "/d/cert.pem", "tlskey": "/d/key.pem"}
    assert derive_config(_server("--tls", HOME="/h")).files["tlskey"] == "/h/.docker/key.pem"


@pytest.mark.parametrize(
    ("arguments", "addresses"),
    [
        ("-H fd:// --containerd=/run/x.sock", ()),
        ("-H unix:///x -H tcp://0.0.0.0:2375", ("0.0.0.0",)),
        (
            "-Htcp://10.0.0.1:1 --host=[::]:2 --host tcp://:3 -H=tcp://",
            ("10.0.0.1", "::", *["127.0.0.1"] * 2),
        ),
    ],
)
def test_tcp_addresses_are_read(tmp_path: Path, arguments: str, addresses: tuple[str, ...]) -> None:
    (tmp_path / "daemon.json").write_text("")
    (tmp_path / "more.json").write_text(json.dumps({"hosts": ["unix:///x", "tcp://myhost:2375"]}))

    assert (
        derive_config(_server(f"--config-file={tmp_path}/daemon.json", *arguments.split())).addresses
        == addresses
    )
    assert derive_config(_server(f"--config-file={tmp_path}/more.json")).addresses == ("myhost",)


@pytest.mark.parametrize("content", ["{", None])
def test_unreadable_configuration_is_an_error(tmp_path: Path, content: str | None) -> None:
    path = tmp_path / "daemon.json"
    if content is None:
        path.mkdir()  # unreadable even for root
    else:
        path.write_text(content)

    with pytest.raises(HostError, match=f"cannot read {path}, which configures Docker's TCP ports"):
        derive_config(_server(f"--config-file={path}"))


def test_configuration_newer_than_docker_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "daemon.json").write_text("{}")

    with pytest.raises(HostError, match="was changed after Docker had started") as caught:
        derive_config(replace(_server(f"--config-file={tmp_path}/daemon.json"), age_s=60))
    assert "--tlsverify" in str(caught.value.hint)


def test_a_program_with_a_similar_name_is_not_trusted() -> None:
    assert derive_config(replace(_server(), arguments=("/usr/bin/dockerd-proxy",))) is None


def test_another_process_is_not_mistaken_for_dockerd(tmp_path: Path) -> None:
    path = str(tmp_path / "docker.sock")
    settings = read_settings({"DOCKER_HOST": f"unix://{path}"})
    with pytest.raises(HostError, match="an unknown process listens"):
        read_dockerd_config(settings)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()

        server = find_server(path)
        assert (server is not None) == (os.geteuid() == 0), "only a server of root is trusted"
        if server is None:
            return
        assert (server.pid, server.directory) == (os.getpid(), str(Path.cwd()))
        assert server.environment["PATH"] == os.environ["PATH"]
        assert 0 < server.age_s < time.clock_gettime(time.CLOCK_BOOTTIME)
        with pytest.raises(HostError, match=rf"\(pid {os.getpid()}\) listens on {path}, not dockerd"):
            read_dockerd_config(settings)


def _certificates(directory: Path) -> Settings:
    for name in ("ca", "cert", "key"):
        (directory / f"{name}.pem").write_text("")
    return read_settings({"DOCKER_CERT_PATH": str(directory)})


def test_options_override_dockers_configuration(tmp_path: Path) -> None:
    settings = _certificates(tmp_path)
    unverified = {"tlscert": f"{tmp_path}/cert.pem", "tlskey": f"{tmp_path}/key.pem"}
    verified = unverified | {"tlscacert": f"{tmp_path}/ca.pem"}

    def choose(docker: DockerdConfig | None = None, **options: Any) -> dict[str, str]:
        def read(_: Settings) -> DockerdConfig:
            assert docker is not None, "dockerd's configuration must not be read"
            return docker

        return choose_tls(make_launch_options(**options), settings, read=read)

    assert choose(no_detect_tls=True) == {}
    assert choose(_config(), tls=True) == choose(tls=True, no_detect_tls=True) == unverified
    assert choose(tlsverify=True) == verified
    assert choose(_config()) == {}
    assert choose(_config(), tlscert=f"{tmp_path}/cert.pem") == unverified
    assert choose(_config(), tlscacert=f"{tmp_path}/ca.pem") == verified


def test_certificates_alone_do_not_make_the_proxy_less_strict_than_docker(tmp_path: Path) -> None:
    settings = _certificates(tmp_path)
    names = {"tlscacert": "ca", "tlscert": "cert", "tlskey": "key"}
    files = {option: f"{tmp_path}/{name}.pem" for option, name in names.items()}
    docker = DockerdConfig(has_tls=True, verifies=True, files=files, addresses=())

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
    ("client", "docker", "expected"),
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
def test_proxy_listens_on_no_more_addresses_than_docker(
    client: str, docker: tuple[str, ...], expected: list[str]
) -> None:
    reporter = FakeReporter()
    settings = read_settings({"DOCKER_CLIENT_HOST": client})

    listeners = find_default_listeners(settings, reporter, read=lambda _: _config(addresses=docker))

    assert [str(listener) for listener in listeners] == expected
    is_narrower = expected != ["tcp://0.0.0.0:12375"]
    assert len(reporter.notices) == is_narrower
    assert all("weave relaunch -H tcp://" in notice for notice in reporter.notices)
