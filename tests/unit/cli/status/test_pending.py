"""`weave status` probes the managed plugin, which the router cannot check."""

from __future__ import annotations

import socket
from pathlib import Path
from unittest.mock import Mock

from pytest_mock import MockerFixture

from weave_cli.base.names import SWARM_SOCKET
from weave_cli.base.settings import read_settings
from weave_cli.cli.status import pending
from weave_cli.deploy import plugin_sockets


def test_a_hanging_swarm_plugin_is_a_problem_only_if_enabled(mocker: MockerFixture, tmp_path: Path) -> None:
    for name in ("read_config", "has_listener", "docker_api", "open_docker"):
        mocker.patch.object(pending, name)
    for name in ("read_pending", "find_smaller_mtus"):
        mocker.patch.object(pending, name, return_value=[])
    find_managed = mocker.patch("weave_cli.deploy.managed_plugin.find_managed", return_value=None)
    mocker.patch.object(plugin_sockets, "DIRECTORY", tmp_path)
    mocker.patch.object(plugin_sockets, "_TIMEOUT_S", 0.05)
    settings = read_settings({})
    (tmp_path / "id").mkdir()
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(tmp_path / "id" / SWARM_SOCKET))
        silent.listen()
        assert pending.describe_pending(settings) == []
        find_managed.return_value = Mock(is_enabled=False)
        assert pending.describe_pending(settings) == []
        find_managed.return_value = Mock(is_enabled=True)
        assert pending.describe_pending(settings) == ["the swarm plugin does not respond; see 'weave doctor'"]
