"""Networks with `--isolate-containers`: who reaches whom, also with other features."""

from __future__ import annotations

import subprocess
from functools import partial

import pytest

from tests.lab.doctor.diagnosis import diagnose
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import launch_joined, list_problems
from tests.lab.helpers.queries import find_pid
from tests.lab.helpers.remote_docker import has_no_helper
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
from weave_cli.base.constants import host_link

TwoHosts = tuple[LabHost, LabHost]

_FLUSH = (
    "for program in iptables ip6tables; do $program -P FORWARD ACCEPT;"
    " for table in raw mangle nat filter; do $program -t $table -F; done; done"
)


@pytest.mark.plain_hosts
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
    check_restored_filters(one, hub, [web, api])
    web, api = check_fixes_of_ports(one)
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


def find_port(host: LabHost, name: str) -> str:
    endpoint = host.run(f"docker inspect -f '{{{{.NetworkSettings.Networks.{EDGE}.EndpointID}}}}' {name}")
    return host_link(endpoint)


def check_restored_filters(host: LabHost, hub: Member, spokes: list[Member]) -> None:
    """Another program removes the filters of both spokes."""
    ports = [find_port(host, name) for name in ("web", "api")]
    assert "restoring" not in host.run("docker logs weave 2>&1")
    router = find_pid(host, "weave")
    host.run(f"kill -STOP {router}; for port in {' '.join(ports)}; do tc qdisc del dev $port clsact; done")
    try:
        until(lambda: list_delivered([(spokes[0], spokes[1])]), 10, "the spokes reach each other")
    finally:
        host.run(f"kill -CONT {router}")
    for port in ports:
        until(partial(has_role_filter, host, port), 30, f"the router has restored the filters of {port}")
        assert f"restoring the tc filters of {port}" in host.run("docker logs weave 2>&1")
    check_roles(hub, spokes)


def has_role_filter(host: LabHost, port: str) -> bool:
    return "pref 30564" in host.run(f"tc filter show dev {port} ingress")


def check_fixes_of_ports(host: LabHost) -> list[Member]:
    """Break the ports of both spokes and of an attached container, and return the spokes after the fixes."""
    host.run("docker run -d --init --name attached busybox sleep 1d")
    address = host.run("weave attach attached")
    host.run("weave expose")
    host.run(f"ping -c1 -w10 {address}")
    api = find_port(host, "api")
    host.run(
        f"ip link set vethwepl{find_pid(host, 'attached')} nomaster"
        f" && ip link set {find_port(host, 'web')} nomaster"
        # Like the port of a container that started before 0.9.0, it does not tell its role.
        f" && ip link set {api} alias - && tc qdisc del dev {api} clsact"
    )
    assert host.sh(f"ping -c1 -w1 {address}").status != 0
    until(lambda: f"tc filters are missing on {api}" in host.sh("weave status").stdout, 30, "status says so")
    assert "has taken 2 devices out of a weave bridge" in host.sh("weave status").stdout
    fixes = [row["mend"] for row in diagnose(host) if row["code"].startswith("devices.")]
    assert len(fixes) == 3, fixes
    for fix in fixes:
        host.run(fix)
    host.run(f"ping -c1 -w10 {address}")
    until(lambda: "see 'weave doctor'" not in host.sh("weave status").stdout, 30, "status has no problems")
    assert list_problems(host, "devices") == []
    host.run("docker rm -f attached && weave hide")
    return [find_member(host, name) for name in ("web", "api")]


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
