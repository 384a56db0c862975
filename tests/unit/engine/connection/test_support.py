"""Engines that the lab cannot run, by their /info."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base import docker_service, host_files
from weave_cli.cli.framework import engine_check
from weave_cli.cli.root import run
from weave_cli.engine.connection import client


@pytest.mark.parametrize("command", ["launch", "setup", "status", "doctor"])
@pytest.mark.parametrize(
    ("info", "name"),
    [
        ({"OperatingSystem": "Docker Desktop"}, "Docker Desktop"),
        ({"OSType": "windows"}, "Windows"),
        ({"SecurityOptions": ["name=rootless"]}, "rootless Docker"),
        ({"SecurityOptions": ["name=rootless"], "BuildahVersion": "1.28.2"}, "Podman"),
    ],
)
def test_unsupported_engine_is_named(
    served_engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, capsys, command: str, info: dict, name: str
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(client, "_read_versions", lambda *_, **__: ("28.5.2", "1.51"))
    served_engine.info = info
    assert run(["-o", "json", command]) == 1
    error = json.loads(capsys.readouterr().out)["error"]
    assert error["code"] == "docker-unsupported" and error["message"].startswith(name)
    assert served_engine.calls == []


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        ({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}, ["docker-snap"]),
        ({"DockerRootDir": "/mnt/docker", "OperatingSystem": "Ubuntu Core 24"}, ["docker-snap"]),
        ({"OperatingSystem": "Ubuntu 24.04 LTS", "SecurityOptions": ["name=userns"]}, []),
    ],
)
def test_snap_is_only_a_warning(served_engine: FakeEngine, info: dict, expected: list[str]) -> None:
    served_engine.info = info
    codes = []
    engine_check.check_engine_for("launch", lambda _, code: codes.append(code))
    assert codes == expected


def test_hints_follow_the_installed_docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_files, "host_root", lambda: str(tmp_path))
    for name, expected in (
        (docker_service.SNAP.config_file, "snap restart docker"),
        ("/usr/bin/dockerd", "systemctl restart docker"),
    ):
        host_files.on_host(name).parent.mkdir(parents=True)
        host_files.on_host(name).touch()
        assert docker_service.find_docker_service().restart == expected
