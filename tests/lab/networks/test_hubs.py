"""Networks with `--isolate-containers`: roles, bad input, other features, and earlier releases."""

from __future__ import annotations

import subprocess
from functools import partial

import pytest

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.lookups import look_up, wait_for_answer
from tests.lab.networks.hubs import (
    AS_HUB,
    AS_SPOKE,
    EDGE,
    Member,
    check_roles,
    create_edge,
    find_member,
    list_delivered,
    start_member,
)
from tests.lab.operations import launch_joined, list_problems, networks, wait_for_connections
from tests.lab.other_builds import DIRECTORY, OTHER, install_release
from tests.lab.remote_docker import has_no_helper
from tests.releases import RELEASES

TwoHosts = tuple[LabHost, LabHost]


def test_ordinary_containers_reach_only_hubs(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    create_edge(two_hosts, "--ipv6 --subnet 10.49.0.0/24")
    hub = start_member(one, "hub", f"{AS_HUB} --dns 10.49.0.0")
    web = start_member(one, "web", f"{AS_SPOKE} $(weave dns-args)")
    api = start_member(one, "api", f"{AS_SPOKE} --mac-address EC:00:00:00:00:01")
    far = start_member(two, "far", f"{AS_SPOKE} --dns 10.49.0.0")
    check_roles(hub, [web, api, far])
    check_bad_input(one)
    check_exposure_and_forward(one, two, far)
    check_names(one, two)
    check_detours(hub, web, far)
    one.run("weave connectivity test --hosts", timeout=180)
    # weaveDNS inside the network
    wait_for_answer(one, "hub", "far", far.addresses[0])
    wait_for_answer(two, "far", "hub", hub.addresses[0])


def check_bad_input(host: LabHost) -> None:
    for options, message in (
        (AS_HUB.replace("hub", "hubs"), "unknown endpoint option 'works.weave.hubs'"),
        (f"{AS_SPOKE} --mac-address 02:00:00:00:00:01", "only a hub can have the MAC address"),
        (f"{AS_HUB} --mac-address ec:00:00:00:00:02", "a hub cannot have the MAC address"),
    ):
        result = host.sh(f"docker run --rm {options} busybox true")
        assert result.status and message in result.stderr, result


def check_exposure_and_forward(one: LabHost, two: LabHost, far: Member) -> None:
    two.run("docker exec far sh -c 'mkdir /www; echo hello >/www/index.html; httpd -h /www'")
    with one.terminal("exec weave forward far:80") as terminal:
        terminal.wait_for("Forwarding")
        assert one.run("curl -sS -m 30 127.0.0.1:80") == "hello"
    until(partial(has_no_helper, one), 30, "Docker has removed the helper containers")
    one.run(f"weave expose --network {EDGE}")
    for address in far.addresses:
        one.run(f"ping -c1 -w10 {address}")


def check_names(one: LabHost, two: LabHost) -> None:
    """Network `edge` is not internal and sorts first, so Docker prefers it for containers on one host."""
    assert look_up(one, "web", "far.weave.local") == set()
    one.run("weave network create shop")
    until(lambda: all("shop" in networks(host) for host in (one, two)), 30, "both hosts have the network")
    one.run("docker network connect shop web && docker network connect shop api")
    two.run("docker network connect shop far")
    wait_for_answer(one, "web", "far", *find_member(two, "far", "shop").addresses)
    assert sorted(list_problems(one, "containers")) == [
        f"containers.blocked-name: container {client} resolves {name} to {name} on network edge,"
        " where it reaches only hubs"
        for client, name in (("api", "web"), ("web", "api"))
    ]
    assert look_up(one, "web", "api.shop") == set(find_member(one, "api", "shop").addresses)


def check_detours(hub: Member, sender: Member, receiver: Member) -> None:
    """A spoke gains nothing from knowing the other's MAC address, a hub that routes, or a new address."""
    run_in(hub, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for own_mac, next_hop in ((sender.mac, receiver), (sender.mac, hub), ("02:00:00:00:00:07", receiver)):
        run_in(sender, f"ip link set ethwe0 address {own_mac}")
        for address in receiver.addresses:
            run_in(sender, f"ip neighbour replace {address} lladdr {next_hop.mac} dev ethwe0")
        assert list_delivered([(sender, receiver)]) == set(), (own_mac, next_hop.label)


def run_in(member: Member, command: str) -> None:
    subprocess.run(["nsenter", f"--net={member.namespace.path}", *command.split()], check=True)


@pytest.mark.night
@pytest.mark.parametrize("release", RELEASES[4:6])
def test_an_earlier_release_starts_no_container_on_the_network(two_hosts: TwoHosts, release: str) -> None:
    one, two = two_hosts
    install_release(two, release)
    one.run("weave launch", timeout=180)
    two.run(f"{OTHER} launch $HOST1", timeout=300)
    wait_for_connections(one, 1)
    create_edge([one])
    one.run("weave network create later")
    until(lambda: "later" in networks(two), 30, "the earlier release follows other networks")
    assert two.sh(f"docker run --rm {AS_SPOKE} busybox true").status
    hub = start_member(one, "hub", AS_HUB)
    web = start_member(one, "web", AS_SPOKE)

    two.run("weave relaunch", timeout=300)
    until(lambda: EDGE in networks(two), 30, "the upgraded host has the network")
    far = start_member(two, "far", AS_SPOKE)

    two.run(f"{OTHER} relaunch", timeout=300)
    check_roles(hub, [web, far])
    for command in (f"run --rm {AS_SPOKE} busybox true", "restart far"):
        result = two.sh(f"docker {command}")
        assert result.status and "needs-weave-0.6.0" in result.stderr, result

    two.run(f"weave relaunch && docker start far && rm -r {DIRECTORY}", timeout=300)
    check_roles(hub, [web, find_member(two, "far")])
