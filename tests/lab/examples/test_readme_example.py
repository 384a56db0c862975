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
