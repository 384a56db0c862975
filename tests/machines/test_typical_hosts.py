"""The recommended setup on two typical hosts. CI runs the tests that are not marked `night`.

Each is a whole machine with Docker in its initial namespace, WireGuard, systemd-resolved, AppArmor and ufw.
Setting them up takes minutes, so the tests share them.
"""

from __future__ import annotations

import re
from contextlib import contextmanager

import pytest

from tests.lab import demo
from tests.lab.datapath.traffic import Endpoint, check_exposure, check_traffic, find_endpoint
from tests.lab.examples.test_tutorial import read_steps
from tests.machines.checks import find_problems, run_on_all, set_br_netfilter, wait_for_overlay
from tests.machines.machine import booted
from tests.machines.matrix import TYPICAL

pytestmark = pytest.mark.timeout(1800)

_PREPARE = """set -e
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl is-active systemd-resolved apparmor ufw
grep -q 'docker-default (enforce)' /sys/kernel/security/apparmor/profiles
ufw allow 6783/tcp
ufw allow 6783:6784/udp
iptables -S INPUT | grep -qx -- '-P INPUT DROP'
docker tag busybox busybox:1.37
"""
_RUN = "docker run -d --init --restart=always"
_SERVER = "busybox sh -c 'echo hello >/index.html; exec httpd -f'"


def _type(machines, steps):
    """Run each documented command once, and return the output of all."""
    named = {machine.name: machine for machine in machines}
    transcript = ""
    for name, command in steps:
        token = "".join(re.findall(r"weave1_\w+", transcript))
        transcript += named[name].run(command.replace("weave1_...", token)) + "\n"
    return transcript


@pytest.fixture(scope="module")
def machines(module_lab):
    with booted(module_lab, TYPICAL, TYPICAL) as both:
        run_on_all(both, _PREPARE)
        yield both


@pytest.fixture(scope="module")
def shop(machines):
    """Steps 1 to 3 of the tutorial, then the containers `web1` and `web2` on its network."""
    steps = [(host, command) for host, command, _ in read_steps(before="## 4.") if "pipx" not in command]
    assert "1 packets received" in _type(machines, steps)
    run_on_all(machines, f"{_RUN} --net=shop --name web${{HOSTNAME#host}} {_SERVER}")
    wait_for_overlay(machines, "wireguard")


def _find_webs(machines):
    return [find_endpoint(machine, f"web{machine.number}") for machine in machines]


@contextmanager
def _br_netfilter_off(machines):
    set_br_netfilter(machines, False)
    try:
        yield
    finally:
        set_br_netfilter(machines, True)


def test_the_example_of_the_readme(machines):
    assert "1 packets received" in _type(machines, demo.read_example("--encrypt", machines[0].ip))
    wait_for_overlay(machines, "wireguard")
    machines[0].run("docker rm -f foo")
    run_on_all(machines, "weave reset")


def test_the_network_of_the_tutorial_carries_all_traffic(machines, shop):
    webs = _find_webs(machines)
    check_traffic(*webs)
    with _br_netfilter_off(machines):
        check_traffic(*webs)


def test_all_users_of_an_exposed_host_reach_containers_before_and_after_a_relaunch(machines, shop):
    one, _ = machines
    near, far = _find_webs(machines)
    exposed = Endpoint(one, one.run("weave expose --network shop"))
    with _br_netfilter_off(machines):
        check_exposure(exposed, far)
    one.run("weave relaunch --log-level=info")
    wait_for_overlay(machines, "wireguard")
    check_exposure(exposed, far)
    check_traffic(near, far)
    assert one.run("curl -sS -m 60 http://web2.shop.weave.local") == "hello"
    assert find_problems(one).keys() <= {"clocks.skew"}  # a busy machine's clock lags
