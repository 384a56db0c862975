"""Follows the advice that a host with --only-networks and its peer get, until the host has joined again."""

from __future__ import annotations

import re

import pytest

from tests.lab.doctor.diagnosis import find_fix
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import Result
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import report, start
from weave_cli.diagnosis.host_states import list_hosts


@pytest.mark.timeout(900)
def test_commands_explain_the_limit(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    server, home = two_hosts
    join_with_misspelled_lists(server, home, "--proxy=false")
    check_excluded_network(home)
    check_advice_of_expose(home)
    check_connectivity(lab, server, home)


@pytest.mark.night
@pytest.mark.timeout(900)
def test_the_limit_is_never_lost_silently(two_hosts: tuple[LabHost, LabHost]) -> None:
    server, home = two_hosts
    join_with_misspelled_lists(server, home)
    check_return_after_revocation(server, home)


def join_with_misspelled_lists(server: LabHost, home: LabHost, options: str = "") -> None:
    server.run(f"weave launch --encrypt {options} && weave network create edge", timeout=180)
    server.run("weave network create office")
    line = f"weave launch --join {server.run('weave invite -q')} {options}"
    assert "lists egde, but the mesh has only edge, office" in launch(home, f"{line} --only-networks egde")
    assert "lists ofice, but" in launch(home, "weave relaunch --only-networks edge,ofice")


def launch(host: LabHost, command: str) -> str:
    """Run a command that must succeed, and return all its output."""
    return host.run(f"{command} 2>&1", timeout=180)


def find_quoted(text: str, beginning: str) -> str:
    """Return the command in quotes that has this beginning."""
    (command,) = re.findall(f"'({beginning}[^']*)'", text)
    return str(command)


def check_excluded_network(home: LabHost) -> None:
    assert "excludes: office" in home.sh("weave network ls").stderr
    assert_refused(home.sh("weave network wait office"), "weave relaunch --only-networks edge,ofice,office")
    assert_refused(home.sh("weave discovery enable office"), "not available on a host with --only-networks")


def check_advice_of_expose(home: LabHost) -> None:
    home.run("docker run -d --init --name app --net=edge busybox nc -ll -p 7000 -e echo hello")
    advice = find_quoted(home.sh("weave expose --network edge").stderr, "weave forward")
    with home.terminal(f"exec {advice.replace('NAME:PORT', 'app:7000')}"):
        until(lambda: "hello" in home.sh("busybox nc 127.0.0.1 7000").stdout, 60, "the host reaches it")
    home.run("docker rm -f app")


def check_connectivity(lab: Lab, server: LabHost, home: LabHost) -> None:
    def run_test() -> Result:
        return server.sh(f"weave connectivity test --hosts {home.name}", timeout=180)

    def has_path() -> bool:
        return any(host.path for host in list_hosts(report(server)))

    until(has_path, 60, "heartbeats pass")
    result = run_test()
    assert result.status == 0 and "heartbeats" in result.stdout and "all 2 ok" in result.stdout, result

    for port in (6783, 6784):
        lab.block_udp(port)
    until(lambda: not has_path(), 90, "the server misses the heartbeats")
    result = run_test()
    assert result.status == 11 and "no heartbeats pass" in result.stdout, result
    lab.unblock()
    until(has_path, 90, "the heartbeats are back")


def check_return_after_revocation(server: LabHost, home: LabHost) -> None:
    server.run(f"weave revoke {home.name}")
    fix = find_fix(home, "this host was revoked")
    token = server.run("weave invite -q")
    join = find_quoted(fix, "weave launch")
    assert_refused(home.sh(f"weave relaunch --join {token}", timeout=180), join)

    assert "removes --only-networks edge,ofice" in launch(home, find_quoted(fix, "weave reset"))
    launch(home, join.replace("TOKEN", token))
    assert report(home)["OnlyNetworks"] == ["edge", "ofice"]
    start(server, "client", "--net=edge")
    wait_for_ping(server, "client", start(home, "app", "--net=edge"), timeout=60)
    assert home.sh("docker run --rm --net=office busybox true").status != 0
