"""Runs the example of README.md verbatim, as `make demo` does, and its variant without encryption."""

from __future__ import annotations

from functools import partial

import pytest

from tests.lab import demo
from tests.lab.hosts import LabHost
from tests.lab.operations import at_once, wait_for_connections


@pytest.mark.smoke
def test_the_example_of_the_readme(two_hosts: tuple[LabHost, LabHost]) -> None:
    two_hosts[0].run("docker images -aq --filter label=works.weave.content | xargs -r docker rmi -f")
    shown = demo.show(*two_hosts)
    assert "1 packets received" in shown
    assert "Connections: 1 (1 established)" in shown


@pytest.mark.parametrize("marker", ["--encrypt", "--wait"])
def test_a_third_host_joins_like_the_second(three_hosts, marker):
    first, *others = three_hosts
    commands = demo.read_example(marker, first.ip) if marker == "--encrypt" else demo.example(first.ip)
    for name, command in commands:
        if name == "host1":
            first.run(command, timeout=120)

    def join(host):
        script = " && ".join(command for name, command in commands if name == "host2")
        token = first.run("weave invite -q") if marker == "--encrypt" else ""
        return host.run(script.replace("weave1_...", token), timeout=180)

    for output in at_once(*(partial(join, host) for host in others)):
        assert "1 packets received" in output
    for host in three_hosts:
        wait_for_connections(host, 2, timeout=60)
