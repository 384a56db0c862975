"""Types the commands of docs/tutorial.md into a terminal on each of two hosts, and compares their output.

Before the shop is removed, it goes through docs/guides/host-down.md.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from typing import Final

import pytest

from tests.lab.compose import compose_plugin, shop_images
from tests.lab.examples.tutorial import ROOT, read_steps
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.harness.terminal import Terminal
from tests.lab.helpers.checks import resolves, until
from tests.lab.helpers.operations import address, at_once, wait_for_connections
from tests.lab.needs import CACHE

_TOKEN: Final = "weave1_..."
#: Tokens, container IDs and addresses differ between runs.
_VARYING: Final = re.compile(r"weave1_\S+|\b[0-9a-f]{12}\b|\b(?:10|172)(?:\.\d+){3}")
#: This page has the name of the replica, and does not count as a visit.
_ASK_REPLICAS: Final = "curl -fs localhost:8080/health localhost:8080/health"
_SHELL: Final = (
    "cd /var/lib/tutorial && PS1='<status $?>' COMPOSE_PROGRESS=plain bash --norc --noediting +o history"
)
_PROJECT: Final = "/var/lib/tutorial/docs/examples/shop/compose.yaml"
_PROMPT: Final = r"<status \d+>"


def _normalize(output: str) -> list[str]:
    return [" ".join(line.split()) + "\n" for line in _VARYING.sub("X", output).strip().splitlines()]


def _compare(output: str, expected: str) -> None:
    """A line `...` stands for any number of lines."""
    actual, wanted = _normalize(output), _normalize(expected)
    if expected.startswith("CONTAINER"):  # the order of replicas depends on their IDs and addresses
        actual, wanted = sorted(actual), sorted(wanted)
    pattern = "".join("(?:.*\n)*" if line == "...\n" else re.escape(line) for line in wanted)
    assert re.fullmatch(pattern, "".join(actual)), f"the tutorial shows:\n{expected}\nbut got:\n{output}"


def _run(shell: Terminal, command: str) -> str:
    shell.type(command)
    _echo, _, output = shell.wait_for(_PROMPT, within_s=240).partition("\n")
    assert output.endswith("<status 0>"), f"{command}\n{output}"
    return output.removesuffix("<status 0>")


def _prepare(host: LabHost) -> None:
    """Provide the tutorial's prerequisites, and the images that Docker would pull."""
    boot_with_systemd(host)
    host.run(f"hostname vm{host.number}")  # the reader's hosts do not have the names that the shop declares
    compose_plugin.install(host)
    shutil.copytree(ROOT / "docs/examples", host.outside("/var/lib/tutorial/docs/examples"))
    shop_images.load(host, "busybox:1.37", "postgres:15", "redis:7")
    if host.number == 1:
        traefik = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
        host.run(
            "docker create --name base --entrypoint /traefik busybox:1.37"
            f" && docker cp {traefik} base:/traefik && docker commit base traefik:3.7 && docker rm base",
            timeout=240,
        )
    else:
        host.run("docker tag busybox:1.37 traefik:3.7")  # Compose also needs the other host's images


def _open_shell(host: LabHost, terminals: ExitStack) -> Terminal:
    terminal = terminals.enter_context(host.terminal(_SHELL))
    terminal.wait_for(_PROMPT)
    terminal.resize(rows=50, columns=120)
    return terminal


def _follow_host_down_guide(
    hosts: tuple[LabHost, LabHost], shells: dict[str, Terminal], terminals: ExitStack
) -> None:
    host1, host2 = hosts
    move, check_moved, give_up, move_back, check_back = read_steps(
        "## Move", "## What", path="docs/guides/host-down.md"
    )

    def follow(step: tuple[str, str, str]) -> str:
        name, command, expected = step
        output = _run(shells[name], command)
        if expected:
            # Requests are repeated until the database has started, and each counts as a visit.
            _compare(output.partition("visits=")[0], expected.partition("visits=")[0])
        return output

    host2.power_off()
    declared = host1.run(f"cat {_PROJECT}") + "\n"
    host1.run(f"cat >{_PROJECT}", stdin=declared.replace("x-weave-hosts: host2", "x-weave-hosts: host1"))
    follow(move)
    new = address(host1, "shop-db-1")
    until(lambda: f"db={new} " in follow(check_moved), 60, "the shop uses the new database")

    host2.boot()
    compose_plugin.install(host2)  # it is not on the part of the disk that a lab host keeps
    wait_for_connections(host1, 1, timeout=120)
    until(lambda: resolves(host2, "shop-api-1", "db") == new, 90, "host2 uses the new database")
    until(lambda: "cut-off" in host1.run("weave status services"), 30, "the old database is cut off")
    assert resolves(host1, "shop-api-1", "db") == new
    shells["host2"] = _open_shell(host2, terminals)
    _run(shells["host2"], "cd docs/examples/shop")

    host1.run(f"cat >{_PROJECT}", stdin=declared)
    follow(give_up)
    follow(move_back)
    old = address(host2, "shop-db-1")
    until(lambda: resolves(host1, "shop-api-1", "db") == old, 20, "the name leads to host2")
    until(lambda: f"db={old} " in follow(check_back), 60, "the shop uses the old database")


@pytest.fixture
def terminals(two_hosts: tuple[LabHost, LabHost]) -> Iterator[ExitStack]:
    """Closes the terminals, and then replaces the hosts."""
    with ExitStack() as stack:
        for host in two_hosts:
            stack.callback(host.replace)
        yield stack


@pytest.fixture
def shells(two_hosts: tuple[LabHost, LabHost], terminals: ExitStack) -> dict[str, Terminal]:
    at_once(*(partial(_prepare, host) for host in two_hosts))
    return {host.name: _open_shell(host, terminals) for host in two_hosts}


@pytest.mark.timeout(900)
@pytest.mark.plain_hosts
def test_the_tutorial_works_as_written(
    two_hosts: tuple[LabHost, LabHost], shells: dict[str, Terminal], terminals: ExitStack
) -> None:
    transcript = ""
    for name, command, expected in read_steps():
        if name == "host1" and command.startswith("docker compose down"):
            _follow_host_down_guide(two_hosts, shells, terminals)
        if "pipx install" in command:
            # Lab hosts have weave already. tests/packaging/test_pipx.py runs this line of the README.
            assert f"sudo {command}\n" in (ROOT / "README.md").read_text()
            continue
        token = "".join(re.findall(r"weave1_\w+", transcript))
        output = _run(shells[name], command.replace(_TOKEN, token))
        transcript += output
        if expected:
            _compare(output, expected)
        if command == "weave status dns":  # the reader is told to wait here
            until(lambda: len(set(two_hosts[0].run(_ASK_REPLICAS).split())) == 2, 60, "Traefik has both")

    hosts_by_id = dict(re.findall(r"^(\w{12}) +(host\d) ", transcript, re.MULTILINE))
    served_by = [hosts_by_id[replica] for replica in re.findall(r"replica=(\w+)", transcript)]
    assert sorted(served_by[:2]) == ["host1", "host2"]
    assert served_by[2:] == ["host2", "host2"]
    for host in two_hosts:
        assert host.run("docker ps -aq; docker volume ls -q; docker network ls -qf name=shop") == ""
