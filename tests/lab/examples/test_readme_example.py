"""Runs the examples of README.md verbatim and in order, on the same two hosts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import Final

import pytest

from tests.lab import demo
from tests.lab.compose import compose_plugin
from tests.lab.examples.first_example import check_names_and_status
from tests.lab.examples.tutorial import ROOT
from tests.lab.harness.engines import INSTALLED
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.terminal import Terminal
from tests.lab.helpers.checks import wait_for_ping
from tests.lab.helpers.operations import at_once, wait_for_connections

_HOSTS: Final = ("host1$", "host2$")
_EVERY_HOST: Final = "every-host$"
_CONTAINER: Final = "root@container:/#"
#: Not for lab hosts, which have weave already. tests/packaging/test_pipx.py runs the first of these.
_OTHER_COMMANDS: Final = ("sudo PIPX_HOME=", "make ")
_PLACE: Final = "weave place "
#: Completes the README's snippet, which ends within the service db, to stand for the reader's own project.
_REST_OF_PROJECT: Final = """\
    <<: &service {image: busybox, init: true, command: sleep 1d}
    volumes: ["data:/data"]
  web: {<<: *service, depends_on: [db]}
  cache: *service
volumes:
  data:
"""
_IN_PROJECT: Final = "mkdir -p /tmp/shop && cd /tmp/shop"
_SHELL_PROMPT: Final = r"(?m)^/ # "


def _read_steps() -> Iterator[tuple[str, str]]:
    """The prompt and the command of each line in the README's blocks of commands."""
    for language, block in re.findall(r"(?ms)^```(\w*)\n(.*?)^```", (ROOT / "README.md").read_text()):
        for line in () if language else block.splitlines():
            if not line.startswith(_OTHER_COMMANDS):
                prompt, _, command = line.partition(" ")
                assert prompt in (*_HOSTS, _EVERY_HOST, _CONTAINER), f"which host runs this? {line}"
                for host_prompt in _HOSTS if prompt == _EVERY_HOST else (prompt,):
                    yield host_prompt, command


def _type_into_container(terminal: Terminal, steps: Iterator[tuple[str, str]]) -> str:
    """Type the next steps into the container's shell until it exits. Returns their output."""
    output = ""
    for prompt, command in steps:
        assert prompt == _CONTAINER, f"the container is still open: {command}"
        terminal.type(command)
        if command == "exit":
            break
        output += terminal.wait_for(_SHELL_PROMPT)
    assert terminal.wait_for_end() == 0, output
    return output


def _spread_a_project(steps: list[tuple[LabHost, str]]) -> None:
    """Run the block with `weave place` in a project with the README's declaration, and remove the project."""
    (snippet,) = re.findall(r"(?ms)^```yaml\n(x-weave-hosts:.*?)^```", (ROOT / "README.md").read_text())
    for host, command in steps:
        compose_plugin.install(host)
        host.run(f"{_IN_PROJECT} && cat >compose.yaml", stdin=snippet + _REST_OF_PROJECT)
        host.run(f"{_IN_PROJECT} && {command}", timeout=180)
    assert [host.run(f"{_IN_PROJECT} && docker compose ps --services").split() for host, _ in steps] == [
        ["cache", "web"],
        ["db"],
    ]
    wait_for_ping(steps[0][0], "shop-web-1", "db")
    for host, _ in steps:
        host.run(f"{_IN_PROJECT} && docker compose down && rm -r /tmp/shop")


@pytest.mark.smoke
def test_the_examples_of_the_readme(two_hosts: tuple[LabHost, LabHost], engine: str) -> None:
    first = two_hosts[0]
    hosts = {f"{host.name}$": host for host in two_hosts}
    first.run("docker images -aq --filter label=works.weave.content | xargs -r docker rmi -f")
    for host in two_hosts:
        host.run("docker tag busybox ubuntu")  # lab hosts cannot pull
    state = "docker ps -aq; docker network ls -q --filter driver=weavemesh"
    before = [host.run(state) for host in two_hosts]

    shown = ""
    steps = _read_steps()
    for prompt, text in steps:
        command = demo.insert_token(text, shown)
        if " -ti " in command:
            with hosts[prompt].terminal(command) as terminal:
                terminal.wait_for(_SHELL_PROMPT)
                check_names_and_status(*two_hosts)
                shown += _type_into_container(terminal, steps)
        elif command.startswith(_PLACE):
            block = [(prompt, command), next(steps)]
            if engine != INSTALLED:  # `make test` downloads nothing, so it has no Compose
                _spread_a_project([(hosts[name], line) for name, line in block])
        else:
            shown += demo.run_and_echo(hosts[prompt], command)

    assert shown.count("1 packets received") == 2
    assert re.search(r"inet 10\.\S+/12 .* ethwe0", shown)
    assert "Connections: 1 (1 established)" in shown
    assert [host.run(state) for host in two_hosts] == before
    for host in two_hosts:
        host.run("docker rmi ubuntu")


@pytest.mark.night
def test_a_third_host_joins_like_the_second(three_hosts):
    first, *others = three_hosts
    commands = demo.example(first.ip)
    first.run(" && ".join(command for name, command in commands if name == "host1"), timeout=180)
    script = " && ".join(command for name, command in commands if name == "host2")
    for output in at_once(*(partial(host.run, script, timeout=180) for host in others)):
        assert "1 packets received" in output
    for host in three_hosts:
        wait_for_connections(host, 2, timeout=60)
