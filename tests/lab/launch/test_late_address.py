"""The address of `--host` is that of a VPN, which comes up long after the boot."""

import json

import pytest

from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, list_problems, report, start, wait_for_connections
from tests.lab.launch.containers import LIMIT_S, run

pytestmark = pytest.mark.night

_VPN = "100.64.0.7"
_WAITING = f"the router is waiting for {_VPN}"


def test_the_router_waits_for_its_address(spare_pair):
    """The daemons are services, because Docker then waits for the router at boot."""
    one, two = spare_pair
    boot_with_systemd(one)
    connect = f"ip link add vpn0 type bridge && ip link set vpn0 up && ip address add {_VPN}/32 dev vpn0"
    one.run(connect)
    two.run(f"ip route add {_VPN} via $HOST1")
    run(two, "weave launch --proxy=false")
    listeners = f"--host {_VPN} --metrics-addr {_VPN}:9100 --dns-listen-address {_VPN}:53"
    run(one, f"weave launch --proxy=false {listeners} $HOST2")
    assert "Then install weave again, and run 'weave relaunch'." in run(one, "weave install-service")
    start(one, "web", "--net=weave --restart=always")
    far = start(two, "far")

    one.power_off()
    one.boot()
    until(lambda: report(one)["Ready"] and address(one, "web"), LIMIT_S, "the host's own containers run")
    assert _WAITING in one.run("weave status")
    with one.terminal("weave status") as terminal:
        terminal.wait_for("PROBLEMS", within_s=60)
    assert json.loads(one.run("weave status -o json"))["data"]["router"]["missingAddress"] == _VPN
    assert _WAITING in list_problems(one)[0]
    assert "connects to other hosts when it appears" in run(one, "weave relaunch --recreate router")

    one.run(connect)
    wait_for_connections(one, 1, timeout=60)
    wait_for_ping(one, "web", far, timeout=60)
    until(lambda: _WAITING not in one.run("weave status"), 20, "the status is clear")
    assert "weave_connections" in two.run(f"busybox wget -qO- http://{_VPN}:9100/metrics")
    until(lambda: "vxlan" in one.run("weave status connections"), 60, "the kernel's path is in use")


def test_the_router_waits_for_the_interface_of_a_link_local_address(spare_host):
    host = spare_host
    connect = "ip link add vpn0 up type bridge && ip address add fe80::7/64 dev vpn0 nodad"
    run(host, f"{connect} && weave launch-router --host fe80::7%vpn0")
    host.power_off()
    host.boot()
    until(lambda: "waiting for fe80::7%vpn0" in run(host, "docker logs weave"), 60, "the router waits")
    host.run(connect)
    until(lambda: report(host)["Ready"], 60, "the router is ready")
    assert host.run("docker inspect -f '{{.RestartCount}}' weave") == "0"
