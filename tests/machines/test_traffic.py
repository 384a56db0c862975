"""The traffic check for every pair of path, kind of network, address family, br_netfilter and kernel.

One machine has the oldest kernel and the other the newest. The check runs in both directions, so each case
covers both.
"""

from __future__ import annotations

from itertools import combinations, product

import pytest

from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.helpers.checks import until
from tests.machines.checks import (
    SETTLE_S,
    renew_wireguard_session,
    run_on_all,
    set_br_netfilter,
    wait_for_overlay,
)
from tests.machines.machine import booted
from tests.machines.matrix import DEBIAN_12_RESOLVED, Row
from tests.short_run import mark_others_full

pytestmark = pytest.mark.timeout(3600)

_NETWORKS = ("weave", "isolated", "internal")
#: Path, network, family and br_netfilter. The unencrypted path is first, since the others add a password.
_CASES = (
    ("vxlan", "weave", "ipv4", "on"),
    ("vxlan", "isolated", "ipv6", "on"),
    ("vxlan", "internal", "ipv4", "off"),
    ("wireguard", "weave", "ipv6", "off"),
    ("wireguard", "isolated", "ipv4", "off"),
    ("wireguard", "internal", "ipv6", "on"),
    ("sleeve", "weave", "ipv4", "off"),
    ("sleeve", "isolated", "ipv6", "off"),
    ("sleeve", "internal", "ipv4", "on"),
    ("relay", "weave", "ipv6", "on"),
    ("relay", "isolated", "ipv4", "on"),
    ("relay", "internal", "ipv6", "off"),
)
#: Other tests of a short run have WireGuard, and this case needs no relaunch.
_SHORT_CASE = ("vxlan", "isolated", "ipv6", "on")
_WRITE_PASSWORD = "(umask 077; echo wfvAwt7sjWCm4nLk2xq9 >/etc/weave-password)"
_PASSWORD = "--password-file /etc/weave-password"


@pytest.fixture(scope="module")
def machines(module_lab):
    """Two connected machines, each with a container on every network, named like that network."""
    rows = (
        Row(userland=DEBIAN_12_RESOLVED, kernel=kernel, firewall="none") for kernel in ("bullseye", "sid")
    )
    with booted(module_lab, *rows) as both:
        one, two = both
        run_on_all(both, f"weave launch --proxy=false --ipv6 {one.ip} {two.ip}")
        wait_for_overlay(both, "vxlan")
        one.run("weave network create --ipv6 isolated && weave network create --ipv6 --internal internal")
        until(lambda: "internal" in two.run("docker network ls"), SETTLE_S, "both have the networks")
        for network in _NETWORKS:
            run_on_all(both, f"docker run -d --init --net={network} --name on-{network} busybox sleep 1d")
        yield both


@pytest.fixture(scope="module")
def encrypted(machines):
    run_on_all(machines, f"{_WRITE_PASSWORD} && weave relaunch {_PASSWORD}")
    # Encryption lowers the MTU. Until the plugin has adjusted a container, its large datagrams are lost.
    run_on_all(machines, "docker restart " + " ".join(f"on-{network}" for network in _NETWORKS))


@pytest.fixture(scope="module")
def vxlan(machines):
    wait_for_overlay(machines, "vxlan")


@pytest.fixture(scope="module")
def wireguard(machines, encrypted):
    wait_for_overlay(machines, "wireguard")


@pytest.fixture(scope="module")
def sleeve(module_lab, machines, encrypted):
    module_lab.switch.block_udp(6784)
    wait_for_overlay(machines, "sleeve")


@pytest.fixture(scope="module")
def relay(module_lab, machines, encrypted):
    launch = f"weave launch-router --ipv6 {_PASSWORD} $HOST1 $HOST2"
    module_lab.host(3).run(f"{_WRITE_PASSWORD} && {launch}", timeout=600)
    module_lab.switch.partition([1], [2])
    wait_for_overlay(machines, None)


def test_the_cases_cover_every_pair():
    for first, second in combinations(zip(*_CASES, strict=True), 2):
        assert set(zip(first, second, strict=True)) == set(product(first, second))


@pytest.mark.parametrize(("path", "network", "family", "br_netfilter"), mark_others_full(_CASES, _SHORT_CASE))
def test_all_traffic_arrives(request, machines, path, network, family, br_netfilter):
    request.getfixturevalue(path)
    set_br_netfilter(machines, br_netfilter == "on")
    ends = (find_endpoint(machine, f"on-{network}", ipv6=family == "ipv6") for machine in machines)
    if path == "wireguard":
        renew_wireguard_session(machines)
    check_traffic(*ends, has_shortcut=path in ("vxlan", "wireguard"))
