"""The playbook in docs/ansible sets up three hosts and is idempotent."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import wait_for_ping
from tests.packaging.hosts import REPOSITORY, prepare_host


def _add_to_inventory(host: LabHost, directory: Path, **variables: object) -> None:
    """Lab hosts have no SSH server, so a replacement for ssh runs its last argument on the host."""
    ssh = directory / f"ssh-{host.name}"
    entry = shlex.join([*host.entry(), "env", "-i", *map("=".join, host.environment.items())])
    ssh.write_text(f'#!/bin/bash\nexec {entry} sh -c "${{@: -1}}"\n')
    ssh.chmod(0o755)
    defaults = {
        "ansible_pipelining": True,
        "ansible_python_interpreter": "/usr/bin/python3",
        "ansible_ssh_executable": str(ssh),
        "ansible_ssh_transfer_method": "piped",
        "weave_address": host.ip,
    }
    variables = {name: value for name, value in (defaults | variables).items() if value is not None}
    (directory / "host_vars").mkdir(exist_ok=True)
    (directory / f"host_vars/{host.name}.json").write_text(json.dumps(variables))


def _play(directory: Path, package: Path) -> list[int]:
    """Run the playbook and return the number of changed tasks for each host."""
    variables = json.dumps({"weave_package": str(package)})
    result = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "inventory.ini", "weave.yml", "-e", variables],
        cwd=directory,
        env=os.environ | {"ANSIBLE_HOME": str(directory), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    sys.stdout.write(result.stdout + result.stderr)
    assert result.returncode == 0
    return [int(count) for count in re.findall(r" changed=(\d+)", result.stdout)]


@pytest.mark.timeout(1800)
def test_the_play_is_idempotent(lab: Lab, package: Path, tmp_path: Path) -> None:
    shutil.copytree(REPOSITORY / "docs/ansible", tmp_path, dirs_exist_ok=True)
    one, two, three = hosts = [prepare_host(lab, number) for number in (1, 2, 3)]
    for host in hosts:
        _add_to_inventory(host, tmp_path)
    assert _play(tmp_path, package) == [5, 5, 5]
    for host, name in ((one, "foo"), (three, "bar")):
        host.run(f"docker run -d --init --name {name} --net=weave $(weave dns-args) busybox sleep 1d")
    wait_for_ping(three, "bar", "foo")

    containers = [host.run("docker ps -q") for host in hosts]
    assert _play(tmp_path, package) == [0, 0, 0]
    assert [host.run("docker ps -q") for host in hosts] == containers

    two.run("weave stop")
    _add_to_inventory(three, tmp_path, weave_options=["--nickname", "third"])
    assert _play(tmp_path, package) == [0, 2, 3]
    assert one.run("weave invite ls") == ""
    router = json.loads(three.run("weave status -o json"))["data"]["router"]
    assert (router["nickname"], router["encryption"]) == ("third", True)
    wait_for_ping(three, "bar", "foo")

    # The first host is reinstalled. Only it has an address, and the members get a new package.
    one.replace()
    one = prepare_host(lab, 1)
    _add_to_inventory(one, tmp_path)
    inventory = tmp_path / "inventory.ini"
    inventory.write_text("[weave]\nhost1\nhost2\nhost3\n")
    for host in (two, three):
        _add_to_inventory(host, tmp_path, weave_address=None)
    assert _play(tmp_path, Path(shutil.copy(package, tmp_path / "next.deb"))) == [5, 3, 3]
    one.run("docker run -d --init --name baz --net=weave $(weave dns-args) busybox sleep 1d")
    wait_for_ping(three, "bar", "baz")


@pytest.mark.timeout(1800)
def test_the_play_accepts_a_password(lab: Lab, package: Path, tmp_path: Path) -> None:
    shutil.copytree(REPOSITORY / "docs/ansible", tmp_path, dirs_exist_ok=True)
    password = "Jq1/8mZ0pXw4+Tb7 it's $long"
    hosts = [prepare_host(lab, number) for number in (1, 2, 3)]
    for host in hosts:
        _add_to_inventory(host, tmp_path, weave_password=password)
    assert _play(tmp_path, package) == [6, 6, 6]
    assert hosts[1].run("cat /etc/weave-password") == password
    assert _play(tmp_path, package) == [0, 0, 0]

    hosts[0].run("weave stop")
    hosts[1].run("weave reset && weave launch", timeout=180)
    assert _play(tmp_path, package) == [2, 1, 0]
