"""WireGuard through a VPN of 1280 bytes, on a created network."""

import pytest

from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.datapath.vpn import learn_path, narrow_tunnel
from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, renew_wireguard_session, run_on_all, wait_for_overlay
from tests.machines.machine import booted
from tests.machines.matrix import DEBIAN_12, Row

_ROWS = [Row(userland=DEBIAN_12, kernel=kernel, firewall="none") for kernel in ("bullseye", "bookworm")]
_LAUNCH = (
    "(umask 077; echo wfvAwt7sjWCm4nLk2xq9 >/etc/weave-password)"
    " && weave launch --proxy=false --password-file /etc/weave-password 100.64.0.1"
)


def _count_narrow_routes(machines):
    return "".join(run_on_all(machines, "ip route show table all dev weave-wg")).count("mtu 1220")


@pytest.fixture
def machines(lab):
    with booted(lab, *_ROWS) as (one, two), narrow_tunnel(one, two):
        one.ip, two.ip = "100.64.0.1", "100.64.0.2"
        yield one, two


@pytest.mark.timeout(3600)
def test_containers_learn_the_mtu_of_the_path_unless_theirs_is_explicit(machines):
    one, two = machines
    run_on_all(machines, _LAUNCH)
    wait_for_overlay(machines, "wireguard")
    one.run("weave network create shop")
    until(lambda: "shop" in two.run("docker network ls"), SETTLE_S, "both have the network")
    run_on_all(machines, "docker run -d --init --net=shop --name web busybox sleep 1d")
    assert run_on_all(machines, "docker exec web cat /sys/class/net/ethwe0/mtu") == ["1280", "1280"]
    near, far = (find_endpoint(machine, "web") for machine in machines)
    renew_wireguard_session(machines)
    check_traffic(near, far)
    # The first sender learns the MTU. It then announces a lower MSS, so the other one may never have to.
    assert "mtu 1170" in near.run(f"ip route get {far.address}") + far.run(f"ip route get {near.address}")
    # An entry expires while the shortcut is in use.
    for end in (near, far):
        end.run("ip route flush cache")
    learn_path(near, far)
    assert "has room for 1170 bytes" in one.sh("weave doctor").stdout

    one.run("ip link set weave-wg down")
    until(lambda: _count_narrow_routes(machines) == 2, SETTLE_S, "the route is restored")

    run_on_all(machines, "WEAVE_MTU=1280 weave relaunch")
    wait_for_overlay(machines, "wireguard")
    assert _count_narrow_routes(machines) == 0
    near.run("ip route flush cache")
    near.run(f"ping -c1 -w30 -M do -s 1252 {far.address}")
