"""Hosts that reach each other by IPv6: alone, beside IPv4, and in meshes of both."""

from __future__ import annotations

import pytest

from tests.lab.asking import connections, report, start, write_password
from tests.lab.checks import is_refused, pings, until
from tests.lab.hosts import Lab, LabHost
from tests.sealed_overlay import sealed_overlay
from weave_cli.router_api.report.host_states import list_hosts

TwoHosts = tuple[LabHost, LabHost]
ThreeHosts = tuple[LabHost, LabHost, LabHost]

FOO = "--net=weave -h foo.weave.local $(weave dns-args)"
BAR = "--net=weave $(weave dns-args)"


def ways(host: LabHost) -> list[tuple[int, str]]:
    """IP version and overlay of each connection that works."""
    return sorted(
        (6 if one["Address"].startswith("[") else 4, str((one["Attrs"] or {}).get("name")))
        for one in connections(host)
        if one["State"] == "established"
    )


def connects(host: LabHost, *wanted: tuple[int, str], timeout: float = 30) -> None:
    until(lambda: ways(host) == sorted(wanted), timeout, f"{host.name} is connected by {wanted}")


def mtu(host: LabHost, container: str) -> int:
    return int(host.run(f"docker exec {container} cat /sys/class/net/ethwe0/mtu"))


def carries_all_sizes(host: LabHost, container: str, target: str) -> None:
    """Around the MTUs of both families, and in fragments. A path's MTU may cost the first packet."""
    for size in (1372, 1402, 1403, 1422, 1423, 5000):
        pings(host, container, f"-s {size} {target}", timeout=10)


@pytest.mark.parametrize("has_password", [False, True])
def test_a_host_without_ipv4_runs_the_example_with_one_that_has_both(
    lab: Lab, two_hosts: TwoHosts, has_password: bool
) -> None:
    one, two = two_hosts
    lab.set_families(one, 4, 6)
    lab.set_families(two, 6)
    words = [write_password(host, "corr3ct-h0rse") if has_password else "" for host in two_hosts]
    one.run(f"weave launch {words[0]}", timeout=120)
    start(one, "foo", FOO)
    before = mtu(one, "foo")
    two.run(f"weave launch --wait {words[1]} $HOST1_IPV6", timeout=120)
    address = start(two, "bar", BAR)
    pings(two, "bar", "foo")
    way = (6, sealed_overlay() if has_password else "vxlan")
    connects(two, way)
    until(lambda: mtu(one, "foo") == mtu(two, "bar") == before - 20, 10, "both have the MTU for IPv6")
    carries_all_sizes(two, "bar", "foo")
    carries_all_sizes(one, "foo", address)
    for host in two_hosts:
        done = host.sh("weave doctor", timeout=120)
        assert "IPv6: the firewall lets other hosts reach" in done.stdout, done
        assert done.status == 0 or way[1] == "sleeve", done
        assert "path_mtu" not in host.run("weave status connections")
        assert host.run("docker logs weave 2>&1").count("MTU goes down") <= 1
    two.power_off()
    two.boot()
    connects(two, way, timeout=60)
    assert two.run("cat /sys/class/net/weave/mtu") == str(before - 20)


def test_hosts_without_a_common_family_reach_each_other_through_a_third(
    lab: Lab, three_hosts: ThreeHosts
) -> None:
    both, old, new = three_hosts
    lab.set_families(both, 4, 6)
    lab.set_families(new, 6)
    both.run("weave launch", timeout=120)
    old.run("weave launch --wait $HOST1", timeout=120)
    new.run("weave launch --wait [$HOST1_IPV6]:6783", timeout=120)
    connects(both, (4, "vxlan"), (6, "vxlan"))
    start(old, "foo", FOO)
    address = start(new, "bar", BAR)
    assert mtu(old, "foo") == mtu(new, "bar") == 1430
    carries_all_sizes(new, "bar", "foo")
    carries_all_sizes(old, "foo", address)
    both.run("weave network create shop")
    for host in (both, new):
        until(lambda: host.sh("docker network inspect shop").status == 0, 20, "it has the network")  # noqa: B023
    address = start(both, "till", "--net=shop")
    start(new, "clerk", "--net=shop")
    carries_all_sizes(new, "clerk", address)
    slow = [("host3", "no direct connection: this host has no IPv6")]
    until(
        lambda: [(one.label, one.reason) for one in list_hosts(report(old)) if one.has_problem] == slow,
        20,
        "the status names the cause",
    )
    assert "no address family in common" in old.sh("weave doctor", timeout=120).stdout
    new.run("weave forget $HOST1_IPV6")
    assert new.run("weave status targets") == ""


def test_traffic_outlives_both_families_being_blocked_in_turn(lab: Lab, two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    one.run("weave launch", timeout=120)
    two.run("weave launch --wait $HOST1_IPV6", timeout=120)
    address = start(one, "foo")
    start(two, "bar")
    connects(two, (6, "vxlan"))
    one.run("docker exec -d foo sh -c 'sleep 1d | nc -l -p 5000 >/lines'")
    until(lambda: ":5000" in one.run("docker exec foo netstat -ltn"), 10, "it listens")
    two.run(f"docker exec -d bar sh -c 'while echo; do sleep 0.2; done | nc {address} 5000'")

    def count() -> int:
        return int(one.run("docker exec foo wc -l /lines").split()[0])

    for blocked, left in ((6, 4), (4, 6)):
        lab.switch.block_family(blocked)
        connects(two, (left, "vxlan"))
        before = count()
        until(lambda: count() > before + 5, 30, "the same TCP connection goes on")  # noqa: B023
        lab.unblock()
    lab.block_udp(6784)
    connects(two, (6, "sleeve"))
    carries_all_sizes(two, "bar", address)


def test_a_name_with_both_records_takes_ipv6_only_if_ipv4_fails(lab: Lab, two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    two.run("cp /etc/hosts /run/hosts; printf '%s first\\n' $HOST1_IPV6 $HOST1 >>/etc/hosts")
    try:
        # In this order: a router that starts between the attempts in the two families is reached by IPv6.
        one.run("weave launch", timeout=120)
        two.run("weave launch first", timeout=120)
        connects(two, (4, "vxlan"))
        assert two.run("cat /sys/class/net/weave/mtu") == "1450"
        assert "weave-vxlan6" not in two.run("ip link")
        two.run("weave stop")
        lab.switch.block_family(4)
        two.run("weave launch --wait=20s first", timeout=120)
        connects(two, (6, "vxlan"))
        until(lambda: len(connections(two)) == 1, 20, "the other address is dialled no more")
    finally:
        two.run("cat /run/hosts >/etc/hosts")


def test_a_link_local_address_needs_its_interface(lab: Lab, two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    near = one.run("ip -6 -o address show eth0 scope link").split()[3].partition("/")[0]
    is_refused(two.sh(f"weave launch {near}"), f"Give it like {near}%eth0")
    is_refused(two.sh(f"weave launch {near}%eth7"), "no such interface")
    one.run("weave launch", timeout=120)
    two.run(f"weave launch --wait {near}%eth0", timeout=120)
    connects(two, (6, "vxlan"))
    address = start(one, "foo")
    start(two, "bar")
    carries_all_sizes(two, "bar", address)
    one.run("weave doctor", timeout=120)


def test_what_guards_a_port_in_ipv4_guards_it_in_ipv6(lab: Lab, two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    for host in two_hosts:
        lab.set_families(host, 6)
    trusted = "--trusted-subnets $HOST1_IPV6/128,$HOST2_IPV6/128"
    one.run(f"weave launch {write_password(one, 'corr3ct-h0rse')} {trusted}", timeout=120)
    two.run(f"weave launch {write_password(two, 'corr3ct-h0rse')} {trusted} $HOST1_IPV6", timeout=120)
    connects(two, (6, "vxlan"))
    assert "unencrypted" in two.run("weave status connections")

    def is_accepted() -> bool:
        """Whether the device learns from packets of an address beside the trusted one."""
        packet = "bytes.fromhex('0800000077657600' + 'ff' * 6 + '02deadbeef01' + '88b5') + bytes(50)"
        script = (
            "import os, socket; s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM);"
            f"s.bind(('{stranger}', 0)); s.sendto({packet}, (os.environ['HOST1_IPV6'], 6784))"
        )
        two.run(f'for n in 1 2 3; do python -c "{script}"; done')
        return "02:de:ad:be:ef:01" in one.run("bridge fdb show dev weave-vxlan6")

    stranger = lab.switch.address6(77)
    two.run(f"ip address add {stranger}/128 dev eth0 nodad preferred_lft 0")
    try:
        one.run("weave stop")
        assert not is_accepted()
        one.run("ip6tables -F WEAVE-INPUT")
        assert not is_accepted(), "the IPsec policy stays when the firewall is flushed"
        one.run("ip xfrm policy flush")
        assert is_accepted(), "without its guards the device takes such packets"
    finally:
        two.run(f"ip address del {stranger}/128 dev eth0")


def test_doctor_names_the_rule_that_blocks_ipv6(lab: Lab, host: LabHost) -> None:
    lab.set_families(host, 6)
    with host.terminal("weave launch") as terminal:
        terminal.wait_for(f"weave launch {lab.switch.address6(1)}")
        terminal.wait_for_end()
    host.run("ip6tables -A INPUT -p icmpv6 -j ACCEPT; ip6tables -P INPUT DROP")
    try:
        said = host.sh("weave doctor", timeout=120).stdout
        assert "IPv6: chain INPUT of ip6tables keeps other hosts from 6783/tcp" in said
        assert "ip6tables-nft -t filter -I INPUT -p tcp --dport 6783 -j ACCEPT" in said
    finally:
        host.run("ip6tables -P INPUT ACCEPT; ip6tables -D INPUT -p icmpv6 -j ACCEPT")


def test_containers_meet_again_after_a_new_address_and_a_power_cut(lab: Lab, two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    for host in two_hosts:
        lab.set_families(host, 6)
    one.run("weave launch --ipv6", timeout=120)
    two.run("weave launch --ipv6 --wait $HOST1_IPV6", timeout=120)
    start(one, "foo", FOO)
    start(two, "bar", f"{BAR} --restart=always")
    pings(two, "bar", "-6 foo")
    new = lab.switch.address6(77)
    two.run(f"ip address add {new}/64 dev eth0 nodad; ip address del $HOST2_IPV6/64 dev eth0")
    try:
        until(lambda: f"[{new}]" in one.run("weave status connections"), 30, "it is known by its new address")
        pings(one, "foo", "-6 bar", timeout=30)
    finally:
        two.power_off()
        two.boot()
    for family in ("-6", "-4"):
        pings(one, "foo", f"{family} bar", timeout=90)


def test_a_host_that_keeps_its_mtu_loses_no_large_packets(lab: Lab, three_hosts: ThreeHosts) -> None:
    """As earlier releases do."""
    both, new, old = three_hosts
    lab.set_families(both, 4, 6)
    lab.set_families(new, 6)
    both.run("weave launch", timeout=120)
    new.run("weave launch --wait $HOST1_IPV6", timeout=120)
    old.run("WEAVE_MTU=1450 weave launch --wait $HOST1", timeout=120)
    start(both, "foo", FOO)
    start(old, "bar", BAR)
    connects(both, (4, "sleeve"), (6, "vxlan"), timeout=60)
    carries_all_sizes(old, "bar", "foo")
    assert "set WEAVE_MTU lower" in old.run("weave status connections")
