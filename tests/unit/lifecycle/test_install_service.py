from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from weave_cli.deploy.state_files import clear_state, copy_state
from weave_cli.lifecycle.checks.daemons import find_obstacle

_SWARM = {"swarm-plugin.db": "s", "plugin/swarm-plugin.db-wal": "w"}


def test_journal_of_the_managed_plugin_is_not_copied(tmp_path: Path) -> None:
    volume, state = tmp_path / "volume", tmp_path / "services"
    (volume / "plugin").mkdir(parents=True)
    _write(volume, {"weave.db": "1", "weave.db-wal": "2", "plugin/plugin.db": "3", **_SWARM})
    copy_state(volume, state)
    clear_state(volume)
    assert _read(state) == {"weave.db": "1", "weave.db-wal": "2", "plugin/plugin.db": "3"}
    assert _read(volume) == _SWARM
    assert state.stat().st_mode & 0o777 == 0o700
    # In the other direction, files that only services use are not copied.
    (state / "weave.db-wal").unlink()
    _write(state, {"weave.db": "4", "password": "secret", "restart.sentinel": ""})
    (state / "link").symlink_to("password")
    copy_state(state, volume)
    assert _read(volume) == {"weave.db": "4", "plugin/plugin.db": "3", **_SWARM}


def _write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).write_text(text)


def _read(directory: Path) -> dict[str, str]:
    return {
        str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()
    }


@pytest.mark.parametrize("state", ["active", "activating", "reloading"])
def test_docker_service_is_accepted(state: str) -> None:
    assert find_obstacle({"DockerRootDir": "/var/lib/docker", "SecurityOptions": None}, state) is None


@pytest.mark.parametrize(
    ("info", "state", "message"),
    [
        ({"SecurityOptions": ["name=seccomp,profile=default", "name=rootless"]}, "inactive", "runs rootless"),
        ({"SecurityOptions": ["name=rootless"]}, "active", "runs rootless"),  # that unit runs another Docker
        ({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}, "inactive", "snap"),
        ({"DockerRootDir": "/var/lib/docker"}, "inactive", "docker.service is inactive"),
        ({}, "", "docker.service is unknown"),
    ],
)
def test_other_docker_installations_are_refused_with_a_hint(
    info: dict[str, Any], state: str, message: str
) -> None:
    error = find_obstacle(info, state)
    assert error is not None and message in error.message and error.hint
