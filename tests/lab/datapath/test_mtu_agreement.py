"""Hosts with different uplinks agree on one MTU. Lab hosts have no WireGuard, so a password means sleeve."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from tests.advice import decided
from tests.lab.datapath.traffic import Endpoint, check_sizes, check_sizes_from_host, find_endpoint
from tests.lab.datapath.vpn import learn_path, narrow_tunnel
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.helpers.checks import until
from tests.lab.helpers.ipv6 import read_mtu
from tests.lab.helpers.operations import (
    address,
    at_once,
    connections,
    list_problems,
    networks,
    report,
    start,
    write_password,
)

_LIMIT_S = 180
_GUIDE = Path(__file__).parents[3] / "docs/guides/nat.md"


def _launch(host, options="", variables=""):
    host.run(f"{variables} weave launch {options}", timeout=_LIMIT_S)


def _start(host, name, network="shop"):
    if network != "weave":  # a launch creates that one
        until(lambda: network in networks(host), 60, f"{host.name} has the network")
    start(host, name, f"--net={network}")
    return find_endpoint(host, name)


def _attach(host, name):
    start(host, name, "--net=none")
    host.run(f"weave attach {name}")
    return replace(find_endpoint(host, name), address=address(host, name))


def _wait_for_container(host, container, mtu):
    until(lambda: read_mtu(host, container) == mtu, 60, f"{container} has the MTU {mtu}")


def _wait_for_mesh(hosts, mtu, overlay="vxlan"):
    def has_settled(host):
        assert host.run("cat /sys/class/net/weave/ifalias") == f"container MTU {mtu}"
        paths = [each["Attrs"] or {} for each in connections(host) if each["State"] == "established"]
        assert [path.get("name") for path in paths] == (len(hosts) - 1) * [overlay], paths
        if mtu == 1280:  # the paths may be narrower
            return all(path["mtu"] < mtu + 50 for path in paths)
        if overlay == "sleeve":  # it measures the path, and has 24 bytes less of headers
            return all(mtu <= path["mtu"] < mtu + 50 for path in paths)
        return all(path["mtu"] == mtu and "path_mtu" not in path for path in paths)

    until(lambda: all(map(has_settled, hosts)), _LIMIT_S, f"all hosts use {overlay} with the MTU {mtu}")


def _show_status(host):
    with host.terminal("weave status; echo finished $?") as terminal:
        return terminal.wait_for("finished 0", within_s=60)


@pytest.mark.acts("change the MTU", "change a container's MTU")
@pytest.mark.refrains("change a container's MTU")
def test_containers_follow_when_a_host_with_a_smaller_mtu_joins_and_leaves(lab, two_hosts):
    jumbo, ordinary = two_hosts
    lab.set_mtu(jumbo, 9001)
    _launch(jumbo)
    jumbo.run("weave network create shop")
    jumbo.run("weave network create --opt com.docker.network.driver.mtu=1400 narrow")
    early = _start(jumbo, "early")
    _start(jumbo, "capped", "narrow")
    start(jumbo, "attached", "")
    jumbo.run("weave attach attached")
    assert read_mtu(jumbo, "early") == read_mtu(jumbo, "attached") == 8951

    _launch(ordinary, "$HOST1")
    late = _start(ordinary, "late")
    _wait_for_mesh(two_hosts, 1450)
    for host, container in ((jumbo, "early"), (jumbo, "attached"), (ordinary, "late")):
        _wait_for_container(host, container, 1450)
    check_sizes(early, late)
    assert jumbo.run(f"cat /sys/class/net/{{weave,{early.bridge}}}/mtu").split() == ["1450", "1450"]
    assert not list_problems(jumbo, "connections.mtu", "connections.own-mtu", "containers")

    ordinary.run("docker rm -f late && weave reset", timeout=_LIMIT_S)
    _wait_for_mesh([jumbo], 8951)  # a minute after the host has left
    for container, mtu in (("early", 8951), ("attached", 8951), ("capped", 1400)):
        _wait_for_container(jumbo, container, mtu)


@pytest.mark.night
def test_jumbo_hosts_keep_their_traffic_during_a_visit_and_get_their_mtu_back(lab, three_hosts):
    with_plugin, without, visitor = three_hosts
    for host, mtu in zip(three_hosts, (9001, 9001, 1450), strict=True):
        lab.set_mtu(host, mtu)
    _launch(with_plugin)
    _launch(without, "--plugin=false $HOST1")
    with_plugin.run("weave network create --opt com.docker.network.driver.mtu=1400 narrow")
    one, two = _start(with_plugin, "one", "weave"), _attach(without, "two")
    _start(with_plugin, "capped", "narrow")
    with_plugin.run("weave network create shop")
    exposed = Endpoint(with_plugin, with_plugin.run("weave expose"))
    exposed_on_shop = Endpoint(with_plugin, with_plugin.run("weave expose --network shop"))
    _wait_for_mesh((with_plugin, without), 8951)

    _launch(visitor, "$HOST1")
    guest = _start(visitor, "guest", "weave")
    until(lambda: report(without)["Router"]["Mtu"]["LoweredFor"], 60, "the visitor's limit has arrived")
    check_sizes(one, two)
    check_sizes(one, _start(with_plugin, "new", "weave"))
    check_sizes(two, _attach(without, "newer"))
    for host in three_hosts:
        assert "PROBLEMS" in _show_status(host)
    without.run(decided(find_fix(without, "keep an MTU of 8951")), timeout=_LIMIT_S)
    _wait_for_mesh(three_hosts, 1400)
    _wait_for_container(with_plugin, "one", 1400)
    _wait_for_container(without, "two", 1400)
    check_sizes_from_host(exposed, two)
    api = _start(visitor, "api")
    until(lambda: "mtu 1400" in with_plugin.run(f"ip route get {api.address}"), 60, "the host has followed")
    check_sizes_from_host(exposed_on_shop, api)
    check_sizes(one, guest)
    check_sizes(two, guest)
    until(lambda: "PROBLEMS" not in _show_status(without), 60, "status is OK again")
    without.run("weave stop-plugin")

    visitor.run("docker stop weave")
    at_once(*(lambda host=host: host.run("docker restart weave") for host in (with_plugin, without)))
    _wait_for_mesh((with_plugin, without), 1400)
    visitor.run("docker start weave")
    _wait_for_mesh(three_hosts, 1400)
    visitor.run("docker rm -f guest api && weave reset", timeout=_LIMIT_S)
    until(lambda: report(without)["Router"]["Mtu"]["Wanted"] == 8951, _LIMIT_S, "the visitor is forgotten")
    check_sizes(_attach(without, "newest"), two)
    _wait_for_mesh((with_plugin, without), 1400)
    without.run(decided(find_fix(without, "hold the MTU of all hosts at 1400")), timeout=_LIMIT_S)
    _wait_for_mesh((with_plugin, without), 8951)
    for container, mtu in (("one", 8951), ("new", 8951), ("capped", 1400)):
        _wait_for_container(with_plugin, container, mtu)
    _wait_for_container(without, "two", 8951)
    check_sizes(one, two)
    assert list_problems(with_plugin, "containers") == list_problems(without, "containers") == []


@pytest.mark.night
def test_an_explicit_mtu_wins_and_a_mismatch_is_named(lab, two_hosts):
    first, second = two_hosts
    lab.set_mtu(second, 1450)
    _launch(first, variables="WEAVE_MTU=1420")
    _launch(second, "$HOST1")
    fix = find_fix(first, "this host has WEAVE_MTU=1420, but host2 has an MTU of 1400")
    assert "On host1" in find_fix(second, "this host has an MTU of 1400, but host1 has WEAVE_MTU=1420")
    first.run(decided(fix), timeout=_LIMIT_S)
    _wait_for_mesh(two_hosts, 1400)
    assert not list_problems(first, "connections")
    first.run("WEAVE_MTU=1300 weave relaunch", timeout=_LIMIT_S)
    _wait_for_mesh(two_hosts, 1300)


@pytest.mark.night
def test_ipv6_networks_keep_their_minimum_in_a_tunnel(two_hosts):
    first, second = two_hosts
    with narrow_tunnel(first, second):
        _launch(first)
        _launch(second, "100.64.0.1")
        _wait_for_mesh(two_hosts, 1280)
        first.run("weave network create --ipv6 shop")
        for host in two_hosts:
            _start(host, "web")
            assert read_mtu(host, "web") == 1280
        check_sizes(*(find_endpoint(host, "web", ipv6=True) for host in two_hosts))
        until(lambda: "are fragmented" in _show_status(first), 60, "status explains the narrow path")
        assert not re.search("slow|WEAVE_MTU", _show_status(first))
        assert not list_problems(first, "connections", "containers")


@pytest.mark.night
def test_a_narrow_host_does_not_disturb_the_containers_of_a_host_without_a_plugin(lab, two_hosts):
    wide, narrow = two_hosts
    lab.set_mtu(narrow, 1280)
    options = [write_password(host, "corr3ct-h0rse") for host in two_hosts]
    _launch(wide, f"--plugin=false {options[0]}")
    old = _attach(wide, "old")
    narrow.run(f"weave launch-router {options[1]} $HOST1", timeout=_LIMIT_S)
    until(lambda: report(wide)["Router"]["Mtu"]["LoweredFor"], 60, "the narrow host's limit has arrived")
    check_sizes(old, _attach(wide, "new"))
    assert "keep an MTU of 1390" in _show_status(wide)
    assert "containers on host1 keep a larger MTU" in _show_status(narrow)
    wide.run("docker rm -f old new")
    _wait_for_mesh(two_hosts, 1280, "sleeve")


@pytest.mark.night
def test_status_shows_containers_that_an_explicit_mtu_has_left_behind(host):
    _launch(host, "--plugin=false", "WEAVE_MTU=1350")
    _attach(host, "web")
    host.run("WEAVE_MTU=1300 weave relaunch", timeout=_LIMIT_S)
    assert "PROBLEMS" in _show_status(host)
    host.run(find_fix(host, "container web has an MTU of 1350"))
    until(lambda: "PROBLEMS" not in _show_status(host), 60, "status is OK again")
    host.run("WEAVE_MTU=1400 weave relaunch", timeout=_LIMIT_S)
    assert "PROBLEMS" in _show_status(host)
    host.run("weave relaunch --plugin", timeout=_LIMIT_S)
    _wait_for_container(host, "web", 1400)
    until(lambda: "PROBLEMS" not in _show_status(host), 60, "status is OK again")


@pytest.mark.night
def test_the_guides_commands_for_a_vpn(two_hosts):
    first, second = two_hosts
    named = {host.name: host for host in two_hosts}
    inviting, restricting = re.findall(r"^(host\d)\$ (.*)", _GUIDE.read_text(), re.MULTILINE)
    with narrow_tunnel(first, second):
        first.run("weave launch --encrypt", timeout=_LIMIT_S)
        second.run(named[inviting[0]].run(inviting[1]), timeout=_LIMIT_S)
        _wait_for_mesh(two_hosts, 1280, "sleeve")
        assert "the hosts use an MTU of 1280 instead of 1390, for host2" in first.sh("weave doctor -v").stdout
        ends = [_start(host, "web", "weave") for host in two_hosts]
        named[restricting[0]].run(restricting[1], timeout=_LIMIT_S)
        assert first.run("ss -Hltn sport = :6783").split()[3::5] == ["100.64.0.1:6783"]
        # host1 knows two addresses of host2. The later connection may replace the first, which pauses sleeve.
        until(
            lambda: all(
                [each["State"] for each in connections(host)] == ["established"] for host in two_hosts
            ),
            _LIMIT_S,
            "no further address is being dialled",
        )
        _wait_for_mesh(two_hosts, 1280, "sleeve")
        learn_path(*ends)
        check_sizes(*ends)


@pytest.mark.night
def test_a_narrow_hop_that_sends_icmp_lowers_the_mtu_for_good(three_hosts):
    first, second, hop = three_hosts
    hop.run("sysctl -w net.ipv4.conf.{all,eth0}.send_redirects=0 && iptables -I FORWARD -i eth0 -j ACCEPT")
    try:
        for own, other in ((first, second), (second, first)):
            hop.run(f"ip route add {own.ip} dev eth0 mtu lock 1492")
            own.run(f"ip route add {other.ip} via {hop.ip}")
        _launch(first)
        _launch(second, "$HOST1")
        _wait_for_mesh((first, second), 1442)
        check_sizes(_start(first, "one", "weave"), _start(second, "two", "weave"))
        for host in (first, second):
            host.run("ip route flush cache")  # as when the kernel's entry expires
        until(lambda: "mtu 1492" in first.run(f"ip route get {second.ip}"), 60, "the path is probed again")
        assert first.run("docker logs weave 2>&1").count("changing the MTU") == 1
    finally:
        first.sh(f"ip route del {second.ip}")
        second.sh(f"ip route del {first.ip}")
        hop.replace()


@pytest.mark.night
def test_the_connectivity_test_passes_between_unequal_hosts_over_sleeve(lab, two_hosts):
    first, second = two_hosts
    lab.set_mtu(first, 9001)
    lab.set_mtu(second, 1492)
    _launch(first, write_password(first, "corr3ct-h0rse"), "WEAVE_MTU=8891")
    _launch(second, f"{write_password(second, 'corr3ct-h0rse')} $HOST1")

    def is_measured():
        return any(1382 < (each["Attrs"] or {}).get("mtu", 0) < 1492 for each in connections(first))

    until(is_measured, _LIMIT_S, "sleeve has measured the path")
    assert report(second)["Router"]["Mtu"]["Value"] == 1382
    for host in two_hosts:
        result = host.sh("weave connectivity test --hosts", timeout=_LIMIT_S)
        assert "all 2 ok" in result.stdout, result  # its exit status reports that sleeve is slow
