"""Containers with both IPv6 and IPv4 addresses."""

from __future__ import annotations

import json
from ipaddress import IPv6Address, IPv6Network

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import assert_refused, ping, until, wait_for_ping
from tests.lab.helpers.ipv6 import (
    address6,
    check_packet_sizes,
    read_mtu,
    start6,
    wait_for_download,
    wait_for_overlays,
)
from tests.lab.helpers.operations import at_once, launch_joined, networks, start, wait_for_connections

TwoHosts = tuple[LabHost, LabHost]


def python_in(host: LabHost, container: str, script: str) -> str:
    """Run a Python script in the container's network namespace."""
    pid = f"$(docker inspect -f '{{{{.State.Pid}}}}' {container})"
    return host.run(f"nsenter -n -t {pid} python -", stdin=f"from socket import *\n{script}")


def wait_for_aaaa(host: LabHost, name: str, *wanted: str) -> None:
    """Wait until the name has exactly these IPv6 addresses."""

    def find() -> set[str]:
        return {address for address in host.run(f"weave dns-lookup {name}").split() if ":" in address}

    until(lambda: find() == set(wanted), 60, f"{name} is {wanted} on {host.name}")


def test_a_host_without_ipv4_joins_one_that_has_both_families(lab: Lab, spare_pair: TwoHosts) -> None:
    """Docker turns on IPv6 forwarding for the gateway bridge, so the hosts are replaced afterwards."""
    host1, host2 = spare_pair
    lab.set_families(host1, 4, 6)
    lab.set_families(host2, 6)
    host1.run("weave launch --ipv6", timeout=120)
    foo = start6(host1, "foo", "--net=weave -h foo.weave.local -p 8080:80")
    assert read_mtu(host1, "foo") == 1450
    host2.run("weave launch --ipv6 --wait $HOST1_IPV6", timeout=120)
    bar = start6(host2, "bar")
    subnet = IPv6Network(f"{bar}/64", strict=False)
    assert IPv6Address(foo) in subnet and foo.startswith("fd") and foo != bar
    wait_for_overlays(host2, (6, "vxlan"))
    until(lambda: read_mtu(host1, "foo") == read_mtu(host2, "bar") == 1430, 60, "both have the MTU for IPv6")

    check_traffic_in_both_families(host1, host2, foo)
    check_diagnosis(host1, host2)
    check_names(host1, host2, foo)
    check_fixed_address(host1, host2, str(subnet[5]))

    host2.power_off()
    host2.boot()
    wait_for_overlays(host2, (6, "vxlan"), timeout=120)
    assert host2.run("cat /sys/class/net/weave/mtu") == "1430"


def check_traffic_in_both_families(host1: LabHost, host2: LabHost, foo: str) -> None:
    for option in ("-4", "-6"):
        check_packet_sizes(host2, "bar", f"{option} foo")
    check_packet_sizes(host1, "foo", "-4 bar")
    wait_for_download(host2, "bar", host1, "foo", foo)
    assert host2.run("curl -gsf -m 10 http://[$HOST1_IPV6]:8080/big | wc -c") == "1000000"


def check_diagnosis(host1: LabHost, host2: LabHost) -> None:
    document = json.loads(host2.sh("weave connectivity test --hosts -o json", timeout=120).stdout)
    targets = document["data"]["targets"]
    assert [(target["host"], ":" in target["address"], target["loss"]) for target in targets] == [
        (host, is_ipv6, None) for is_ipv6 in (False, True) for host in ("", "host1")
    ]
    for host in (host1, host2):
        assert "IPv6: the firewall allows the mesh ports" in host.run("weave doctor", timeout=120)
        assert "path_mtu" not in host.run("weave status connections")
        assert host.run("docker logs weave 2>&1").count("changing the MTU") <= 1


def check_names(host1: LabHost, host2: LabHost, foo: str) -> None:
    assert "foo.weave.local" in host2.run(f"docker exec bar nslookup {foo}")
    assert host1.run("weave ps foo").endswith(f"/12 {foo}/64")
    assert foo in host2.run("weave status dns")
    host1.run("docker restart -t 0 foo")
    wait_for_aaaa(host2, "foo", address6(host1, "foo"))
    host1.run("docker restart weave")
    wait_for_connections(host1, 1, timeout=60)
    wait_for_aaaa(host2, "foo", address6(host1, "foo"))
    host1.run("docker rm -f foo")
    wait_for_aaaa(host2, "foo")


def check_fixed_address(host1: LabHost, host2: LabHost, fixed: str) -> None:
    run = f"docker run -tdi --net=weave --ip6 {fixed} --name {{}} busybox".format
    results = at_once(lambda: host1.sh(run("db1")), lambda: host1.sh(run("db2")))
    assert sorted(result.status == 0 for result in results) == [False, True], results
    assert "in use by another container" in "".join(result.stderr for result in results)
    name = "db2" if results[0].status else "db1"
    wait_for_aaaa(host2, name, fixed)
    assert f"in use by {name}.weave.local on another host" in host2.sh(run("db3")).stderr
    wait_for_ping(host2, "bar", f"-6 {fixed}")
    host1.run(f"docker restart -t 0 {name}; docker rm -f db1 db2")
    wait_for_aaaa(host2, name)
    start(host1, "spacer")  # so that the next one has another IPv4 address, and MAC address
    host1.run(run("db4"))
    assert ping(host2, "bar", f"-6 {fixed}"), "neighbors learn the new MAC address"


@pytest.mark.night
def test_without_the_option_only_manual_records_have_ipv6(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    assert start6(host1, "foo") == ""
    wait_for_ping(host1, "foo", "foo")
    wait_for_aaaa(host2, "foo")
    host1.run("weave dns-add 2001:DB8::7 10.9.9.9 -h far.weave.local")
    wait_for_aaaa(host2, "far", "2001:db8::7")
    assert "2001:" not in host2.run("curl -s -H 'Accept: application/json' localhost:6784/name")
    host1.run("docker restart weave")
    wait_for_connections(host1, 1)
    wait_for_aaaa(host1, "far", "2001:db8::7")
    host1.run("weave dns-remove 2001:db8::7 -h far.weave.local")
    wait_for_aaaa(host2, "far")
    assert host2.run("weave dns-lookup far") == "10.9.9.9"
    host1.run("weave dns-remove 10.9.9.9 -h far.weave.local")


@pytest.mark.night
def test_attach_proxy_and_expose_give_and_take_ipv6_with_ipv4(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --ipv6-subnet fd00:1::/64 --rewrite-inspect", timeout=120)
    host2.run("weave launch --ipv6-subnet fd00:1::/64 --wait $HOST1", timeout=120)
    start6(host2, "bar")
    start(host1, "attached", "-h attached.weave.local")
    assert ":" not in host1.run("weave attach attached"), "scripts read one address"
    host1.run("eval $(weave env); docker run -tdi --name proxied busybox")
    for name in ("attached", "proxied"):
        assert address6(host1, name).startswith("fd00:1::")
        wait_for_ping(host2, "bar", f"-6 {name}")
    shown = host1.run("eval $(weave env); docker inspect -f '{{.NetworkSettings.GlobalIPv6Address}}' proxied")
    assert address6(host1, "proxied") in shown and address6(host1, "proxied") in host1.run(
        "docker exec proxied cat /etc/hosts"
    )
    host1.run("weave expose -h first.weave.local")
    wait_for_ping(host2, "bar", "-6 first")
    wait_for_ping(host1, "attached", f"-6 {address6(host2, 'bar')}")
    host1.run("docker restart weave")
    wait_for_connections(host1, 1)
    for name in ("attached", "proxied"):
        wait_for_aaaa(host2, name, address6(host1, name))
    wait_for_ping(host2, "bar", "-6 first")
    host1.run("weave attach 10.2.1.1/24 attached; weave detach attached; weave hide")
    left = address6(host1, "attached")
    assert left.endswith(":ea7e:a02:101") and not left.startswith("fd00:1::"), "each subnet has its own"
    wait_for_aaaa(host2, "attached", left)
    wait_for_aaaa(host2, "first")
    until(lambda: host1.run("ip -6 address show weave") == "", 10, "the bridge has no IPv6 address")


@pytest.mark.night
def test_networks_with_ipv6_are_isolated(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    subnet6 = host1.run("weave network create --ipv6 shop").split()[1]
    host1.run("weave network create --internal --subnet fd00:2::/64 vault")
    assert_refused(host1.sh("weave network create --subnet fd00:2::/48 other"), "overlaps with fd00:2::/64")
    assert_refused(host1.sh("weave network create --subnet fd00:3::/112 other"), "too small")
    until(lambda: {"shop", "vault"} <= networks(host2), 20, "the other host has the networks")
    till, clerk = start6(host1, "till", "--net=shop"), start6(host2, "clerk", "--net=shop")
    safe = start6(host1, "safe", "--net=vault")
    start6(host2, "thief", "--net=vault --cap-add NET_ADMIN")
    assert IPv6Address(till) in IPv6Network(subnet6) and subnet6 in host2.run("weave network ls")
    wait_for_ping(host2, "clerk", "-6 till")
    wait_for_ping(host2, "thief", f"-6 {safe}")
    host2.run(f"docker exec thief ip address add {clerk}/64 dev ethwe0")
    python_in(
        host2,
        "thief",
        "from ipaddress import ip_address; from weave_cli.host.devices.arp import announce\n"
        f"announce('ethwe0', '02:de:ad:be:ef:01', [int(ip_address('{clerk}'))])",
    )
    assert not ping(host2, "thief", f"-6 {till}")
    assert "02:de:ad" not in host1.run("docker exec till ip -6 neigh")
    assert ping(host1, "till", f"-6 {clerk}")
    host1.run("docker network create --ipv6 --driver weave --ipam-driver weave --subnet 10.40.0.0/24 mine")
    host1.run("docker network create --ipv6 --driver weave --subnet fd00:4::/64 dockers")
    for network in ("mine", "dockers"):
        server = start6(host1, f"{network}-a", f"--net={network}")
        start6(host1, f"{network}-b", f"--net={network}")
        wait_for_ping(host1, f"{network}-b", f"-6 {server}")
        wait_for_aaaa(host1, f"{network}-a", server)
        wait_for_aaaa(host2, f"{network}-a")


@pytest.mark.night
def test_existing_network_gets_ipv6_once_its_containers_stop(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    start(host, "db", "--net=weave --ip 10.32.0.9")
    host.run("weave stop")
    output = host.run("weave launch --ipv6 2>&1", timeout=120)
    assert "network weave has no IPv6" in output and "docker stop db && weave relaunch" in output
    host.run("docker stop -t 0 db")
    assert "was recreated" in host.run("weave launch-plugin 2>&1", timeout=120)
    host.run("docker start db")
    assert address6(host, "db") and " 10.32.0.9/12 " in host.run("weave ps db")
    assert "224.0.0.0/4" in host.run("docker exec db ip route")


@pytest.mark.night
def test_multicast_reaches_all_hosts_also_when_a_querier_is_heard(
    lab: Lab, three_hosts: tuple[LabHost, ...]
) -> None:
    host1, host2, host3 = three_hosts
    launch_joined(three_hosts, "--ipv6")
    lab.switch.block_udp(6784, host3.number)
    until(lambda: "vxlan  " not in host3.run("weave status connections"), 30, "one host uses sleeve")
    addresses = [start6(host, "member") for host in three_hosts]
    # A general query of MLDv2 (RFC 3810, 5.1), after which bridges send multicast only where it is wanted.
    query = (
        "s = socket(AF_INET6, SOCK_RAW, IPPROTO_ICMPV6)\n"
        "s.setsockopt(IPPROTO_IPV6, IPV6_HOPOPTS, bytes.fromhex('3a00050200000100'))\n"
        "s.sendto(bytes.fromhex('82000000' '0001' '0000') + bytes(16) + bytes.fromhex('027d0000'),"
        " ('ff02::1', 0, 0, if_nametoindex('ethwe0')))"
    )
    until(
        lambda: "tentative" not in host1.run("docker exec member ip -6 address"),
        10,
        "the container has its link-local address",
    )
    python_in(host1, "member", query)
    until(
        lambda: "router ports on weave" in host2.run("bridge -d mdb show"),
        10,
        "the bridge detects the querier",
    )
    late = start6(host3, "late")
    wait_for_ping(host2, "member", f"-6 {late}", timeout=10)
    answers = host2.run(f"docker exec member ping -6 -c2 -I {addresses[1]} ff02::1%ethwe0")
    assert addresses[0] in answers and addresses[2] in answers, answers
