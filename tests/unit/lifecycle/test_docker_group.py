"""What a user other than root is told by a command that needs the host."""

from __future__ import annotations

import grp
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from weave_cli.base.errors import HostError
from weave_cli.lifecycle.checks.host import check_machine

_DOCKER_GROUP = 4321


@pytest.mark.parametrize(
    ("groups", "has_socket", "message"),
    [
        ([_DOCKER_GROUP], False, "Docker is not running"),
        ([_DOCKER_GROUP], True, "must be run as root"),
        ([], False, "must be run as root"),
    ],
)
def test_a_member_of_the_group_docker_learns_that_docker_is_stopped(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, groups: list[int], has_socket: bool, message: str
) -> None:
    socket = tmp_path / "docker.sock"
    if has_socket:
        socket.touch()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{socket}")
    monkeypatch.setattr(os, "geteuid", lambda: 1001)
    monkeypatch.setattr(os, "getgroups", lambda: groups)
    monkeypatch.setattr(grp, "getgrnam", lambda name: grp.struct_group((name, "x", _DOCKER_GROUP, [])))
    with pytest.raises(HostError, match=message):
        check_machine(Mock())
