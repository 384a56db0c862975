"""The address of `--host` is that of a VPN, which comes up long after the boot."""

import json

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.operations import address, list_problems, report, start, wait_for_connections, write_password
from tests.lab.other_builds import DIRECTORY, install_release_environment
from tests.lab.systemd import boot_with_systemd

pytestmark = pytest.mark.timeout(900)

_LIMIT_S = 180
_VPN = "192.0.2.7"
_WAITING = f"the router is waiting for {_VPN}"


def run(host, command):
    return host.run(f"exec 2>&1; {command}", timeout=_LIMIT_S)


@pytest.mark.parametrize(
    ("supervisor", "is_encrypted"),
    [
        ("containers", False),
        pytest.param("services", False, marks=pytest.mark.night),
        pytest.param("services", True, marks=pytest.mark.night),
    ],
)
def test_the_router_waits_for_its_address(two_hosts, request, supervisor, is_encrypted):
    one, two = two_hosts
    request.addfinalizer(one.replace)
    if supervisor == "services":
        boot_with_systemd(one)
    connect = f"ip link add vpn0 type bridge && ip link set vpn0 up && ip address add {_VPN}/32 dev vpn0"
    one.run(connect)
    two.run(f"ip route add {_VPN} via $HOST1")
    request.addfinalizer(lambda: two.run(f"ip route del {_VPN}"))
    passwords = [write_password(host, "secret") if is_encrypted else "" for host in two_hosts]
    run(two, f"weave launch --proxy=false {passwords[1]}")
    listeners = f"--host {_VPN} --metrics-addr {_VPN}:9100 --dns-listen-address {_VPN}:53"
    run(one, f"weave launch --proxy=false {passwords[0]} {listeners} $HOST2")
    if supervisor == "services":
        assert "Then install weave again, and run 'weave relaunch'." in run(one, "weave install-service")
    start(one, "web", "--net=weave --restart=always")
    far = start(two, "far")

    one.power_off()
    one.boot()
    until(lambda: report(one)["Ready"] and address(one, "web"), _LIMIT_S, "the host's own containers run")
    assert _WAITING in one.run("weave status")
    with one.terminal("weave status") as terminal:
        terminal.wait_for("PROBLEMS", within_s=60)
    assert json.loads(one.run("weave status -o json"))["data"]["router"]["missingAddress"] == _VPN
    assert _WAITING in list_problems(one)[0]
    assert "connects to other hosts when it appears" in run(one, "weave relaunch --recreate router")
    assert_refused(one.sh("weave relaunch --host 192.0.2.8"), "is not an address of this host")

    one.run(connect)
    wait_for_connections(one, 1, timeout=60)
    wait_for_ping(one, "web", far, timeout=60)
    until(lambda: _WAITING not in one.run("weave status"), 20, "the status is clear")
    assert "weave_connections" in two.run(f"busybox wget -qO- http://{_VPN}:9100/metrics")
    if not is_encrypted:  # lab hosts have no WireGuard
        until(lambda: "vxlan" in one.run("weave status connections"), 60, "the kernel's path is in use")


@pytest.mark.night
def test_the_router_waits_for_the_interface_of_a_link_local_address(host, request):
    request.addfinalizer(host.replace)
    connect = "ip link add vpn0 up type bridge && ip address add fe80::7/64 dev vpn0 nodad"
    run(host, f"{connect} && weave launch-router --host fe80::7%vpn0")
    host.power_off()
    host.boot()
    until(lambda: "waiting for fe80::7%vpn0" in run(host, "docker logs weave"), 60, "the router waits")
    host.run(connect)
    until(lambda: report(host)["Ready"], 60, "the router is ready")
    assert host.run("docker inspect -f '{{.RestartCount}}' weave") == "0"


@pytest.mark.night
def test_a_relaunch_repairs_services_whose_python_was_removed(host, request):
    request.addfinalizer(host.replace)
    boot_with_systemd(host)
    old = install_release_environment(host, "HEAD")
    run(host, f"{old} launch --encrypt && {old} install-service")
    start(host, "web", "--net=weave --restart=always")
    host.run(f"rm {DIRECTORY}/bin/python*")
    host.power_off()
    host.boot()
    assert host.sh("weave status", timeout=_LIMIT_S).status != 0
    run(host, "weave relaunch")
    assert report(host)["Router"]["Encryption"]
    until(lambda: address(host, "web"), _LIMIT_S, "the container runs")
