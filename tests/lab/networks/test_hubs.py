"""Networks with `--isolate-containers`: who reaches whom, also with other features."""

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
from tests.lab.operations import launch_joined, list_problems, networks
from tests.lab.queries import find_pid
from tests.lab.remote_docker import has_no_helper

TwoHosts = tuple[LabHost, LabHost]

_FLUSH = (
    "for program in iptables ip6tables; do $program -P FORWARD ACCEPT;"
    " for table in raw mangle nat filter; do $program -t $table -F; done; done"
)


@pytest.mark.guarantees("an ordinary container exchanges frames only with hubs")
def test_ordinary_containers_reach_only_hubs(spare_pair: TwoHosts) -> None:
    one, two = spare_pair
    launch_joined(spare_pair)
    create_edge(spare_pair, "--ipv6 --subnet 10.49.0.0/24")
    hub = start_member(one, "hub", f"{AS_HUB} --dns 10.49.0.0")
    web = start_member(one, "web", f"{AS_SPOKE} $(weave dns-args)")
    api = start_member(one, "api", f"{AS_SPOKE} --mac-address EC:00:00:00:00:01")
    far = start_member(two, "far", f"{AS_SPOKE} --dns 10.49.0.0")
    check_roles(hub, [web, api, far])
    check_exposure_and_forward(one, two, far)
    check_names(one, two)
    one.run("weave connectivity test --hosts", timeout=180)
    # weaveDNS inside the network
    wait_for_answer(one, "hub", "far", far.addresses[0])
    wait_for_answer(two, "far", "hub", hub.addresses[0])

    # A running router would restore its rules.
    for host in spare_pair:
        host.run(f"kill -STOP {find_pid(host, 'weave')} && {_FLUSH}")
    check_roles(hub, [web, api, far])
    check_detours(hub, web, far)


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
