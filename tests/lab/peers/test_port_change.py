"""All members of an encrypted mesh move to another port."""

from __future__ import annotations

from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import list_problems, report

_LIMIT_S: Final = 180


def _wait_for_port(hosts: tuple[LabHost, ...], port: int) -> None:
    def is_connected() -> bool:
        for host in hosts:
            router = report(host)["Router"]
            assert [entry["State"] for entry in router["Connections"]] == ["established"] * (len(hosts) - 1)
            assert all(target.endswith(f":{port}") for target in router["Targets"])
        return True

    until(is_connected, 90, f"all hosts are connected on port {port}")


@pytest.mark.night
def test_members_find_each_other_on_a_new_port(three_hosts: tuple[LabHost, LabHost, LabHost]) -> None:
    one, two, three = three_hosts
    one.run("weave launch-router --encrypt", timeout=_LIMIT_S)
    for host in (two, three):
        host.run(f"weave launch-router --join {one.run('weave invite -q')}", timeout=_LIMIT_S)
    for host in (two, one, three):
        host.run("weave relaunch --force --port 7000", timeout=_LIMIT_S)
    _wait_for_port(three_hosts, 7000)
    assert not list_problems(two)

    # Without the inviter, the others have only each other's remembered addresses.
    one.run("weave reset", timeout=_LIMIT_S)
    _wait_for_port((two, three), 7000)
    for host in (two, three):
        host.run("weave relaunch --force --port 7100", timeout=_LIMIT_S)
    _wait_for_port((two, three), 7100)


@pytest.mark.night
def test_host_that_ran_alone_joins_and_keeps_the_new_port(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("weave launch-router --encrypt && weave expose", timeout=_LIMIT_S)
    two.run("weave launch-router && weave prime", timeout=_LIMIT_S)
    two.run(f"weave relaunch --join {one.run('weave invite -q')}", timeout=_LIMIT_S)
    assert two.run("weave expose") != one.run("weave expose")
    for host in two_hosts:
        host.run("weave relaunch --force --port 7000", timeout=_LIMIT_S)
    for command in ("weave stop && weave launch-router", "weave reset --keep-config && weave relaunch"):
        two.run(command, timeout=_LIMIT_S)
        _wait_for_port(two_hosts, 7000)
