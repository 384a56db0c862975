"""Containers with IPv6 addresses beside their IPv4 ones."""

from __future__ import annotations

import json
from ipaddress import IPv6Address, IPv6Network

import pytest

from tests.lab.asking import at_once, launch_joined, meets, networks, start, write_password
from tests.lab.checks import is_refused, ping, pings, until
from tests.lab.hosts import Lab, LabHost
from tests.lab.matrix import every_engine

TwoHosts = tuple[LabHost, LabHost]

DNS = "$(weave dns-args)"


def address6(host: LabHost, container: str) -> str:
    """Its only one on weave that is usable now; empty without any."""
    rows = map(str.split, host.run(f"docker exec {container} ip -o -6 address").splitlines())
    found = [
        row[3] for row in rows if row[1].startswith("ethwe") and "global" in row and "tentative" not in row
    ]
    assert len(found) <= 1, found
    return found[0].partition("/")[0] if found else ""


def start6(host: LabHost, name: str, words: str = "--net=weave") -> str:
    start(host, name, f"{words} {DNS}")
    return address6(host, name)


def python_in(host: LabHost, container: str, script: str) -> str:
    """Run in the container's network."""
    pid = f"$(docker inspect -f '{{{{.State.Pid}}}}' {container})"
    return host.run(f"nsenter -n -t {pid} python -", stdin=f"from socket import *\n{script}")


def looks_up(host: LabHost, name: str, *wanted: str) -> None:
    """These addresses of IPv6, and no others."""

    def find() -> set[str]:
        return {one for one in host.run(f"weave dns-lookup {name}").split() if ":" in one}

    until(lambda: find() == set(wanted), 15, f"{name} is {wanted} on {host.name}")


def downloads(client: LabHost, container: str, server: LabHost, serving: str, address: str) -> None:
    """A megabyte by TCP, in segments of full size."""
    server.run(f"docker exec {serving} sh -c 'head -c 1000000 /dev/zero >/big; httpd -h /'")
    fetch = f"docker exec {container} timeout 10 wget -qO- http://[{address}]/big | wc -c"
    until(lambda: client.run(fetch) == "1000000", 30, "all of it arrives")


@pytest.mark.parametrize("has_password", [False, True])
def test_containers_reach_each_other_in_both_families(
    lab: Lab, two_hosts: TwoHosts, has_password: bool
) -> None:
    one, two = two_hosts
    lab.set_families(one, 4, 6)
    lab.set_families(two, 6)
    words = [write_password(host, "corr3ct-h0rse") if has_password else "" for host in two_hosts]
    two.run(f"weave launch --ipv6 {words[1]}", timeout=120)
    one.run(f"weave launch --ipv6 --wait {words[0]} $HOST2_IPV6", timeout=120)
    foo, bar = start6(one, "foo", "--net=weave -h foo.weave.local -p 8080:80"), start6(two, "bar")
    assert IPv6Address(foo) in IPv6Network(f"{bar}/64", strict=False) and foo.startswith("fd") and foo != bar
    for options in ("-4", "-6", "-6 -s 5000"):
        pings(two, "bar", f"{options} foo")
    downloads(two, "bar", one, "foo", foo)
    assert two.run("curl -gsf -m 10 http://[$HOST1_IPV6]:8080/big | wc -c") == "1000000"
    assert "foo.weave.local" in two.run(f"docker exec bar nslookup {foo}")
    assert one.run("weave ps foo").endswith(f"/12 {foo}/64")
    assert foo in two.run("weave status dns")
    said = json.loads(two.sh("weave connectivity test --hosts -o json", timeout=120).stdout)
    targets = said["data"]["targets"]
    assert [(target["host"], ":" in target["address"], target["loss"]) for target in targets] == [
        (host, is_ipv6, None) for is_ipv6 in (False, True) for host in ("", "host1")
    ]
    assert "failure" not in one.sh("weave doctor", timeout=120).stdout.lower()
    one.run("docker restart -t 0 foo")
    looks_up(two, "foo", address6(one, "foo"))
    one.run("docker restart weave")
    meets(one, 1)
    looks_up(two, "foo", address6(one, "foo"))
    one.run("docker rm -f foo")
    looks_up(two, "foo")


def test_without_the_option_nothing_has_ipv6_but_what_is_added_by_hand(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    assert start6(one, "foo") == ""
    pings(one, "foo", "foo")
    looks_up(two, "foo")
    one.run("weave dns-add 2001:DB8::7 10.9.9.9 -h far.weave.local")
    looks_up(two, "far", "2001:db8::7")
    assert "2001:" not in two.run("curl -s -H 'Accept: application/json' localhost:6784/name")
    one.run("docker restart weave")
    meets(one, 1)
    looks_up(one, "far", "2001:db8::7")
    one.run("weave dns-remove 2001:db8::7 -h far.weave.local")
    looks_up(two, "far")
    assert two.run("weave dns-lookup far") == "10.9.9.9"


def test_attach_proxy_and_expose_give_and_take_ipv6_with_ipv4(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    one.run("weave launch --ipv6-subnet fd00:1::/64 --rewrite-inspect", timeout=120)
    two.run("weave launch --ipv6-subnet fd00:1::/64 --wait $HOST1", timeout=120)
    start6(two, "bar")
    start(one, "attached", "-h attached.weave.local")
    assert ":" not in one.run("weave attach attached"), "scripts read one address"
    one.run("eval $(weave env); docker run -tdi --name proxied busybox")
    for name in ("attached", "proxied"):
        assert address6(one, name).startswith("fd00:1::")
        pings(two, "bar", f"-6 {name}")
    shown = one.run("eval $(weave env); docker inspect -f '{{json .NetworkSettings}}' proxied")
    assert address6(one, "proxied") in shown and address6(one, "proxied") in one.run(
        "docker exec proxied cat /etc/hosts"
    )
    one.run("weave expose -h first.weave.local")
    pings(two, "bar", "-6 first")
    pings(one, "attached", f"-6 {address6(two, 'bar')}")
    one.run("docker restart weave")
    meets(one, 1)
    for name in ("attached", "proxied"):
        looks_up(two, name, address6(one, name))
    pings(two, "bar", "-6 first")
    one.run("weave attach 10.2.1.1/24 attached; weave detach attached; weave hide")
    left = address6(one, "attached")
    assert left.endswith(":ea7e:a02:101") and not left.startswith("fd00:1::"), "each subnet has its own"
    looks_up(two, "attached", left)
    looks_up(two, "first")
    until(lambda: one.run("ip -6 address show weave") == "", 10, "the bridge has no IPv6 address")


@every_engine
def test_networks_with_ipv6_are_isolated(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    subnet6 = one.run("weave network create --ipv6 shop").split()[1]
    one.run("weave network create --internal --subnet fd00:2::/64 vault")
    is_refused(one.sh("weave network create --subnet fd00:2::/48 other"), "overlaps with fd00:2::/64")
    is_refused(one.sh("weave network create --subnet fd00:3::/112 other"), "too small")
    until(lambda: {"shop", "vault"} <= networks(two), 20, "the other host has them")
    till, clerk = start6(one, "till", "--net=shop"), start6(two, "clerk", "--net=shop")
    safe = start6(one, "safe", "--net=vault")
    start6(two, "thief", "--net=vault --cap-add NET_ADMIN")
    assert IPv6Address(till) in IPv6Network(subnet6) and subnet6 in two.run("weave network ls")
    pings(two, "clerk", "-6 till")
    pings(two, "thief", f"-6 {safe}")
    two.run(f"docker exec thief ip address add {clerk}/64 dev ethwe0")
    python_in(
        two,
        "thief",
        "from ipaddress import ip_address; from weave_cli.host.devices.arp import announce\n"
        f"announce('ethwe0', '02:de:ad:be:ef:01', [int(ip_address('{clerk}'))])",
    )
    assert not ping(two, "thief", f"-6 {till}")
    assert "02:de:ad" not in one.run("docker exec till ip -6 neigh")
    assert ping(one, "till", f"-6 {clerk}")
    one.run("docker network create --ipv6 --driver weave --ipam-driver weave --subnet 10.40.0.0/24 mine")
    one.run("docker network create --ipv6 --driver weave --subnet fd00:4::/64 dockers")
    for network in ("mine", "dockers"):
        server = start6(one, f"{network}-a", f"--net={network}")
        start6(one, f"{network}-b", f"--net={network}")
        pings(one, f"{network}-b", f"-6 {server}")
        looks_up(one, f"{network}-a", server)
        looks_up(two, f"{network}-a")


@every_engine
def test_a_fixed_address_goes_to_one_container(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    launch_joined(two_hosts, "--ipv6-subnet fd00:1::/64")
    run = "docker run -tdi --net=weave --ip6 fd00:1::5 --name {} busybox".format
    results = at_once(lambda: one.sh(run("db1")), lambda: one.sh(run("db2")))
    assert sorted(result.status == 0 for result in results) == [False, True], results
    assert "in use by another container" in "".join(result.stderr for result in results)
    name = "db2" if results[0].status else "db1"
    looks_up(two, name, "fd00:1::5")
    assert f"in use by {name}.weave.local on another host" in two.sh(run("db3")).stderr
    start6(two, "client")
    pings(two, "client", "-6 fd00:1::5")
    one.run(f"docker restart -t 0 {name}; docker rm -f db1 db2")
    looks_up(two, name)
    start(one, "spacer")  # so that the next one has another IPv4 address, and MAC address
    one.run(run("db4"))
    assert ping(two, "client", "-6 fd00:1::5"), "neighbours are told of the new MAC address"


@every_engine
def test_an_existing_network_gets_ipv6_when_no_container_is_in_the_way(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    start(host, "db", "--net=weave --ip 10.32.0.9")
    host.run("weave stop")
    said = host.run("weave launch --ipv6 2>&1", timeout=120)
    assert "network weave has no IPv6" in said and "docker stop db; weave launch-plugin" in said
    host.run("docker stop -t 0 db")
    assert "created anew" in host.run("weave launch-plugin 2>&1", timeout=120)
    host.run("docker start db")
    assert address6(host, "db") and " 10.32.0.9/12 " in host.run("weave ps db")
    assert "224.0.0.0/4" in host.run("docker exec db ip route")


def test_multicast_reaches_all_hosts_also_when_a_querier_is_heard(
    lab: Lab, three_hosts: tuple[LabHost, ...]
) -> None:
    one, two, three = three_hosts
    launch_joined(three_hosts, "--ipv6")
    lab.switch.block_udp(6784, three.number)
    until(lambda: "vxlan  " not in three.run("weave status connections"), 30, "one host is behind sleeve")
    addresses = [start6(host, "member") for host in three_hosts]
    # A general query of MLDv2 (RFC 3810, 5.1), after which bridges send multicast only where it is wanted.
    query = (
        "s = socket(AF_INET6, SOCK_RAW, IPPROTO_ICMPV6)\n"
        "s.setsockopt(IPPROTO_IPV6, IPV6_HOPOPTS, bytes.fromhex('3a00050200000100'))\n"
        "s.sendto(bytes.fromhex('82000000' '0001' '0000') + bytes(16) + bytes.fromhex('027d0000'),"
        " ('ff02::1', 0, 0, if_nametoindex('ethwe0')))"
    )
    until(
        lambda: "tentative" not in one.run("docker exec member ip -6 address"),
        10,
        "it has its link-local one",
    )
    python_in(one, "member", query)
    until(lambda: "router ports on weave" in two.run("bridge -d mdb show"), 10, "the querier is heard")
    late = start6(three, "late")
    pings(two, "member", f"-6 {late}", timeout=10)
    answers = two.run(f"docker exec member ping -6 -c2 -I {addresses[1]} ff02::1%ethwe0")
    assert addresses[0] in answers and addresses[2] in answers, answers
