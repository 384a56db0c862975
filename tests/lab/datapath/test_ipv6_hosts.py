"""Hosts that connect over IPv6: IPv6-only, dual-stack and mixed meshes."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.ipv6 import check_packet_sizes, read_mtu, wait_for_overlays
from tests.lab.helpers.operations import connections, report, start, write_password
from weave_cli.diagnosis.host_states import list_hosts

TwoHosts = tuple[LabHost, LabHost]
ThreeHosts = tuple[LabHost, LabHost, LabHost]

FOO = "--net=weave -h foo.weave.local $(weave dns-args)"
BAR = "--net=weave $(weave dns-args)"


@pytest.mark.night
def test_hosts_without_a_common_family_reach_each_other_through_a_third(
    lab: Lab, three_hosts: ThreeHosts
) -> None:
    both, old, new = three_hosts
    lab.set_families(both, 4, 6)
    lab.set_families(new, 6)
    both.run("weave launch", timeout=120)
    old.run("weave launch --wait $HOST1", timeout=120)
    new.run("weave launch --wait [$HOST1_IPV6]:6783", timeout=120)
    wait_for_overlays(both, (4, "vxlan"), (6, "vxlan"))
    start(old, "foo", FOO)
    address = start(new, "bar", BAR)
    assert read_mtu(old, "foo") == read_mtu(new, "bar") == 1430
    check_packet_sizes(new, "bar", "foo")
    check_packet_sizes(old, "foo", address)
    both.run("weave network create shop")
    for host in (both, new):
        until(lambda: host.sh("docker network inspect shop").status == 0, 20, "it has the network")  # noqa: B023
    address = start(both, "till", "--net=shop")
    start(new, "clerk", "--net=shop")
    check_packet_sizes(new, "clerk", address)
    slow = [("host3", "no direct connection: this host has no IPv6")]
    until(
        lambda: (
            [(state.label, state.reason) for state in list_hosts(report(old)) if state.has_problem] == slow
        ),
        20,
        "the status names the cause",
    )
    assert "no address family in common" in old.sh("weave doctor", timeout=120).stdout
    # A host that keeps its MTU, as earlier releases do, loses no large packets.
    old.run("docker rm -f foo && weave reset && WEAVE_MTU=1450 weave launch --wait $HOST1", timeout=180)
    start(both, "near", FOO)
    start(old, "large", BAR)
    wait_for_overlays(both, (4, "sleeve"), (6, "vxlan"), timeout=60)
    check_packet_sizes(old, "large", "foo")
    until(lambda: "set WEAVE_MTU lower" in old.run("weave status connections"), 30, "the advice is shown")

    new.run("weave forget $HOST1_IPV6")
    assert new.run("weave status targets") == ""


@pytest.mark.night
def test_traffic_survives_blocking_each_family_in_turn(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    host1.run("weave launch", timeout=120)
    host2.run("weave launch --wait $HOST1_IPV6", timeout=120)
    address = start(host1, "foo")
    start(host2, "bar")
    wait_for_overlays(host2, (6, "vxlan"))
    host1.run("docker exec -d foo sh -c 'sleep 1d | nc -l -p 5000 >/lines'")
    until(lambda: ":5000" in host1.run("docker exec foo netstat -ltn"), 10, "the server listens")
    host2.run(f"docker exec -d bar sh -c 'while echo; do sleep 0.2; done | nc {address} 5000'")

    def count() -> int:
        return int(host1.run("docker exec foo wc -l /lines").split()[0])

    for blocked, left in ((6, 4), (4, 6)):
        lab.switch.block_family(blocked)
        wait_for_overlays(host2, (left, "vxlan"))
        before = count()
        until(lambda: count() > before + 5, 30, "the TCP connection continues")  # noqa: B023
        lab.unblock()
    lab.block_udp(6784)
    wait_for_overlays(host2, (6, "sleeve"))
    check_packet_sizes(host2, "bar", address)


@pytest.mark.night
def test_a_name_with_both_records_takes_ipv6_only_if_ipv4_fails(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    host2.run("cp /etc/hosts /run/hosts; printf '%s first\\n' $HOST1_IPV6 $HOST1 >>/etc/hosts")
    try:
        # In this order: a router that starts between the attempts in the two families is reached by IPv6.
        host1.run("weave launch-router", timeout=120)
        host2.run("weave launch-router first", timeout=120)
        wait_for_overlays(host2, (4, "vxlan"))
        assert host2.run("cat /sys/class/net/weave/mtu") == "1450"
        assert "weave-vxlan6" not in host2.run("ip link")
        host2.run("weave stop")
        lab.switch.block_family(4)
        host2.run("weave launch-router --wait=20s first", timeout=120)
        wait_for_overlays(host2, (6, "vxlan"))
        until(lambda: len(connections(host2)) == 1, 20, "the other address is no longer dialed")
    finally:
        host2.run("cat /run/hosts >/etc/hosts")


@pytest.mark.night
def test_a_link_local_address_needs_its_interface(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    near = host1.run("ip -6 -o address show eth0 scope link").split()[3].partition("/")[0]
    assert_refused(host2.sh(f"weave launch {near}"), f"Specify it as {near}%eth0")
    assert_refused(host2.sh(f"weave launch {near}%eth7"), "no such interface")
    host1.run("weave launch", timeout=120)
    host2.run(f"weave launch --wait {near}%eth0", timeout=120)
    wait_for_overlays(host2, (6, "vxlan"))
    address = start(host1, "foo")
    start(host2, "bar")
    check_packet_sizes(host2, "bar", address)
    host1.run("weave doctor", timeout=120)


def test_port_guards_also_apply_to_ipv6(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    for host in two_hosts:
        lab.set_families(host, 6)
    trusted = "--trusted-subnets $HOST1_IPV6/128,$HOST2_IPV6/128"
    host1.run(f"weave launch-router {write_password(host1, 'corr3ct-h0rse')} {trusted}", timeout=120)
    host2.run(
        f"weave launch-router {write_password(host2, 'corr3ct-h0rse')} {trusted} $HOST1_IPV6", timeout=120
    )
    wait_for_overlays(host2, (6, "vxlan"))
    assert "unencrypted" in host2.run("weave status connections")

    def is_accepted() -> bool:
        """Whether the device learns from packets with an untrusted source address."""
        packet = "bytes.fromhex('0800000077657600' + 'ff' * 6 + '02deadbeef01' + '88b5') + bytes(50)"
        script = (
            "import os, socket; s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM);"
            f"s.bind(('{untrusted}', 0)); s.sendto({packet}, (os.environ['HOST1_IPV6'], 6784))"
        )
        host2.run(f'for n in 1 2 3; do python -c "{script}"; done')
        return "02:de:ad:be:ef:01" in host1.run("bridge fdb show dev weave-vxlan6")

    untrusted = lab.switch.address6(77)
    host2.run(f"ip address add {untrusted}/128 dev eth0 nodad preferred_lft 0")
    try:
        host1.run("weave stop")
        assert not is_accepted()
        host1.run("ip6tables -F WEAVE-INPUT")
        assert not is_accepted(), "the IPsec policy stays when the firewall is flushed"
        host1.run("ip xfrm policy flush")
        assert is_accepted(), "without its guards the device takes such packets"
    finally:
        host2.run(f"ip address del {untrusted}/128 dev eth0")


@pytest.mark.night
def test_doctor_names_the_rule_that_blocks_ipv6(lab: Lab, host: LabHost) -> None:
    lab.set_families(host, 6)
    with host.terminal("weave launch") as terminal:
        terminal.wait_for(f"weave launch {lab.switch.address6(1)}")
        terminal.wait_for_end()
    host.run("ip6tables -A INPUT -p icmpv6 -j ACCEPT; ip6tables -P INPUT DROP")
    try:
        output = host.sh("weave doctor", timeout=120).stdout
        assert "IPv6: chain INPUT of ip6tables blocks 6783/tcp" in output
        assert "ip6tables-nft -t filter -I INPUT -s ADDRESS -p tcp --dport 6783 -j ACCEPT" in output
    finally:
        host.run("ip6tables -P INPUT ACCEPT; ip6tables -D INPUT -p icmpv6 -j ACCEPT")


@pytest.mark.night
def test_containers_reconnect_after_an_address_change_and_a_power_cut(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    for host in two_hosts:
        lab.set_families(host, 6)
    host1.run("weave launch --ipv6", timeout=120)
    host2.run("weave launch --ipv6 --wait $HOST1_IPV6", timeout=120)
    start(host1, "foo", FOO)
    start(host2, "bar", f"{BAR} --restart=always")
    wait_for_ping(host2, "bar", "-6 foo")
    new = lab.switch.address6(77)
    host2.run(f"ip address add {new}/64 dev eth0 nodad; ip address del $HOST2_IPV6/64 dev eth0")
    try:
        until(
            lambda: f"[{new}]" in host1.run("weave status connections"), 30, "it is known by its new address"
        )
        wait_for_ping(host1, "foo", "-6 bar", timeout=30)
    finally:
        host2.power_off()
        host2.boot()
    for family in ("-6", "-4"):
        wait_for_ping(host1, "foo", f"{family} bar", timeout=90)
