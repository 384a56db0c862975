from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from weave_cli.base.errors import HostError
from weave_cli.base.settings import read_settings
from weave_cli.cli.launch import launch
from weave_cli.cli.launch.install_service import _resuming, find_obstacle
from weave_cli.cli.launch.supervisors import Containers, Services
from weave_cli.deploy import services
from weave_cli.deploy.launch_options import make_daemon, make_launch_options


@pytest.mark.parametrize("state", ["active", "activating", "reloading"])
def test_docker_service_is_accepted(state: str) -> None:
    assert find_obstacle({"DockerRootDir": "/var/lib/docker", "SecurityOptions": None}, state) is None


@pytest.mark.parametrize(
    ("info", "state", "words"),
    [
        ({"SecurityOptions": ["name=seccomp,profile=default", "name=rootless"]}, "inactive", "runs rootless"),
        ({"SecurityOptions": ["name=rootless"]}, "active", "runs rootless"),  # that unit runs another Docker
        ({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}, "inactive", "snap"),
        ({"DockerRootDir": "/var/lib/docker"}, "inactive", "docker.service is inactive"),
        ({}, "", "docker.service is unknown"),
    ],
)
def test_other_docker_installations_are_refused_with_a_hint(
    info: dict[str, Any], state: str, words: str
) -> None:
    found = find_obstacle(info, state)
    assert found is not None and words in found.message and found.hint


def test_unremovable_state_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state = tmp_path / "state"
    monkeypatch.setattr(services, "SERVICE_STATE", str(state))
    services.uninstall()  # there is none
    state.write_text("not to be removed as a directory")
    with pytest.raises(HostError, match=str(state)) as caught:
        services.uninstall()
    assert "password" in (caught.value.hint or "")


def test_units_and_password_stay_if_the_proxys_image_cannot_be_built() -> None:
    units, containers = Mock(Services), Mock(Containers)
    containers.prepare.side_effect = HostError("no space left on device")
    with pytest.raises(HostError):
        launch._start([(units, Mock()), (containers, Mock())], Mock())
    assert units.mock_calls == []


def test_a_router_that_moves_back_to_a_container_resumes_with_its_last_peers() -> None:
    plugin = make_daemon("plugin", make_launch_options(), read_settings({}))
    router = _resuming(_resuming(replace(plugin, component="router", peers=("host2",))))
    assert (router.peers, router.arguments.count("--resume")) == ((), 1)
    assert _resuming(plugin) == plugin
