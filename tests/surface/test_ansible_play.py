"""The decisions of the play in docs/ansible, with the real Ansible and a fake `weave`.

tests/packaging runs the play on real hosts.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[2]
_MEMBER = {"mesh": "old", "running": True}
_STOPPED = {"mesh": "old", "running": False}
_UNENCRYPTED = {"mesh": None, "running": True}

pytestmark = pytest.mark.full


def _write_script(path: Path, text: str) -> str:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


class Inventory:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._hosts: dict[str, dict[str, object]] = {}
        fake = _ROOT / "tests/fakes/play_weave.py"
        _write_script(directory / "weave", f'exec {sys.executable} -IS {fake} "$@"')

    def add(self, name: str, state: dict[str, object] | None = None, **variables: object) -> None:
        host = self._directory / "hosts" / name
        host.mkdir(parents=True)
        if state:
            (host / "weave.json").write_text(json.dumps(state))
        (host / "commands").touch()
        environment = f"PLAY_HOST={host} PATH={self._directory}:$PATH"
        self._hosts[name] = {
            "ansible_become": False,
            "ansible_connection": "local",
            "ansible_python_interpreter": _write_script(
                host / "python", f'{environment} exec {sys.executable} "$@"'
            ),
            "root": str(host),
            **variables,
        }

    def play(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        directory = self._directory
        text = (_ROOT / "docs/ansible/weave.yml").read_text()
        for path in ("/var/lib/weave-launch-id", "/etc/weave-password"):
            own = f"{{{{ root }}}}/{Path(path).name}"
            text = text.replace(f"dest: {path}", f'dest: "{own}"').replace(path, own)
        (directory / "weave.yml").write_text(text)
        (directory / "inventory.json").write_text(json.dumps({"weave": {"hosts": self._hosts}}))
        settings = {"HOME": str(directory), "ANSIBLE_REMOTE_TEMP": str(directory), "ANSIBLE_PIPELINING": "1"}
        result = subprocess.run(
            [sys.executable, "-m", "ansible", "playbook", "-i", "inventory.json", "weave.yml",
             "--skip-tags=install", "-e", "weave_package=weave.deb", *arguments],
            cwd=directory,
            env=os.environ | settings | {"LC_ALL": "C.UTF-8"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )  # fmt: skip
        sys.stdout.write(result.stdout + result.stderr)
        return result

    def read_state(self, name: str) -> object:
        path = self._directory / "hosts" / name / "weave.json"
        return json.loads(path.read_text()) if path.exists() else None

    def list_changes(self, name: str) -> list[str]:
        lines = (self._directory / "hosts" / name / "commands").read_text().splitlines()
        return [line for line in lines if not line.startswith(("status", "setup"))]


@pytest.fixture
def inventory(tmp_path: Path) -> Inventory:
    return Inventory(tmp_path)


def test_new_hosts_form_one_mesh(inventory: Inventory) -> None:
    inventory.add("server", weave_address="192.0.2.1")
    inventory.add("home", _UNENCRYPTED)
    assert inventory.play().returncode == 0
    assert inventory.list_changes("server") == ["launch --encrypt", "invite -o json --address 192.0.2.1"]
    assert inventory.list_changes("home") == ["relaunch --join-file -"]


def test_a_reinstalled_first_host_joins_the_members_during_an_upgrade(inventory: Inventory) -> None:
    inventory.add("server", weave_address="192.0.2.1")
    inventory.add("astray", {"mesh": "second", "running": True}, weave_address="192.0.2.2")
    inventory.add("home", _STOPPED)
    inventory.add("office", _MEMBER)
    assert inventory.play().returncode == 0
    assert [inventory.read_state(name) for name in ("server", "home", "office")] == [_MEMBER] * 3
    assert inventory.list_changes("home") == ["relaunch", "invite -o json --dial 192.0.2.1"]
    assert inventory.list_changes("office") == ["relaunch"]


def test_no_mesh_is_started_while_a_possible_member_is_unreachable(
    inventory: Inventory, tmp_path: Path
) -> None:
    inventory.add("server", weave_address="192.0.2.1")
    ssh = _write_script(tmp_path / "ssh", "exit 255")
    inventory.add("home", _MEMBER, ansible_connection="ssh", ansible_ssh_executable=ssh)
    assert "No running member can invite this host" in inventory.play().stdout
    assert inventory.read_state("server") is None


def test_a_host_outside_the_limit_invites(inventory: Inventory) -> None:
    inventory.add("server", weave_address="192.0.2.1")
    inventory.add("home", _MEMBER, weave_address="192.0.2.2")
    assert inventory.play("--limit=server").returncode == 0
    assert inventory.read_state("server") == _MEMBER
    assert inventory.list_changes("home") == ["invite -o json --address 192.0.2.2"]


def test_a_refused_password_leaves_the_host_running(inventory: Inventory) -> None:
    inventory.add("server", _MEMBER, weave_address="192.0.2.1", weave_password="")
    inventory.add("home", weave_address="192.0.2.2", weave_password="old")
    output = inventory.play().stdout
    assert "bad-password" in output and "fatal: [home" not in output
    assert inventory.read_state("home") == _MEMBER
    assert inventory.read_state("server") == _MEMBER
