"""`weave status` shows the problems that the router cannot check, with their fixes."""

from __future__ import annotations

import socket
from pathlib import Path
from unittest.mock import Mock

import pytest
from pytest_mock import MockerFixture
from rich.console import Console

from tests.fakes.mesh_reports import mesh_report, name_of
from weave_cli.base.constants import SWARM_SOCKET
from weave_cli.base.fixes import decide
from weave_cli.base.settings import read_settings
from weave_cli.cli.status import pending
from weave_cli.cli.status.host_table import draw_hosts
from weave_cli.cli.status.watch_screen import _fit_to_screen
from weave_cli.deploy import managed_plugin, plugin_sockets
from weave_cli.deploy.host_state import Pending


def test_a_hanging_swarm_plugin_is_a_problem_only_if_enabled(mocker: MockerFixture, tmp_path: Path) -> None:
    for name in ("read_config", "has_listener", "docker_api", "open_docker"):
        mocker.patch.object(pending, name)
    for name in ("read_pending", "find_smaller_mtus"):
        mocker.patch.object(pending, name, return_value=[])
    find_managed = mocker.patch.object(managed_plugin, "find_managed", return_value=None)
    mocker.patch.object(plugin_sockets, "DIRECTORY", tmp_path)
    mocker.patch.object(plugin_sockets, "_TIMEOUT_S", 0.05)
    settings = read_settings({})
    (tmp_path / "id").mkdir()
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(tmp_path / "id" / SWARM_SOCKET))
        silent.listen()
        assert pending.check_pending(settings) == []
        find_managed.return_value = Mock(is_enabled=False)
        assert pending.check_pending(settings) == []
        find_managed.return_value = Mock(is_enabled=True)
        find_managed.return_value.name = "weave:swarm"
        (finding,) = pending.check_pending(settings)
        assert finding.message == "Docker's plugin weave:swarm is enabled but does not respond"


@pytest.mark.parametrize("width", [20, 60, 200])
def test_a_risky_command_stays_in_its_comment(mocker: MockerFixture, width: int) -> None:
    command = "docker stop web db && weave relaunch"
    item = Pending("network weave differs", decide("This interrupts the containers", command))
    for name in ("read_config", "has_listener", "docker_api", "open_docker", "RouterClient"):
        mocker.patch.object(pending, name)
    for name in ("find_smaller_mtus", "find_ours", "check_withheld_labels"):
        mocker.patch.object(pending, name, return_value=[])
    mocker.patch.object(pending, "read_pending", return_value=[item])
    (finding,) = pending.check_pending(read_settings({}))
    assert finding.summarize() == f"network weave differs. {item.fix}"  # as in JSON
    lines = list(draw_hosts(mesh_report(1), [finding], width=width))
    comments = lines[next(index for index, line in enumerate(lines) if line.endswith("differs.")) + 1 :]
    assert all(line.startswith("# ") for line in comments) and comments[-1] == f"# >>> {command}"
    watched = _fit_to_screen("", "\n".join(comments), Console(width=width, height=50)).plain
    assert all(line.startswith("# ") for line in watched.strip().splitlines())


def test_replacing_a_local_network_is_a_comment() -> None:
    report = mesh_report(2)
    report["NetworkProblems"] = [
        {
            "Network": "shop",
            "Name": name_of(2),
            "NickName": "host2",
            "IsLocal": False,
            "State": "name-taken",
            "Details": [],
            "Containers": [],
        }
    ]
    assert "# >>> docker network rm shop && weave network wait shop" in draw_hosts(report, width=60)
