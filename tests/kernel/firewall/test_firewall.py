"""Our firewall rules on both iptables backends: created once, repaired, and completely removed."""

from __future__ import annotations

import socket
from dataclasses import replace

import pytest

from tests.kernel.harness.firewall_setup import BACKENDS, CONFIG, add_docker_rules
from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from weave_cli.base.settings import read_settings
from weave_cli.cli.commands.dry_run import plan_hide
from weave_cli.cli.framework.options import split_addresses_only
from weave_cli.host.devices.bridge import read_exposed
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.gateway_isolation import ensure_isolation
from weave_cli.host.firewall.iptables import DEFAULT, find_backend, list_rules
from weave_cli.host.firewall.own_rules import (
    apply_rules,
    ensure_rules,
    find_repairs,
    remove_host_redirection,
    remove_rules,
)
from weave_cli.host.firewall.rules import NAT, RAW
from weave_cli.host.network import ensure_network
from weave_cli.net.addresses import parse_cidr


@pytest.fixture
def host(underlay: Underlay) -> Host:
    return underlay.host()


def ensure(host: Host) -> bool:
    return call_in(host.namespace, lambda: ensure_rules(FirewallFacts()))


@pytest.mark.parametrize("backend", BACKENDS)
def test_rules_for_trusted_hosts_are_read_back_as_written(host: Host, backend: str) -> None:
    add_docker_rules(host, backend)
    facts = FirewallFacts(clear_sources=(parse_cidr("10.1.0.0/16"), parse_cidr("10.9.9.9/32")))
    changes = [call_in(host.namespace, lambda: ensure_rules(facts)) for _ in range(2)]
    assert changes == [True, False]


def forward_rules(host: Host, backend: str) -> list[str]:
    listed = host.run(f"{backend} -w -S FORWARD").splitlines()
    return [line.removeprefix("-A FORWARD -j ") for line in listed if line.startswith("-A")]


@pytest.mark.parametrize("backend", BACKENDS)
def test_the_backend_is_the_one_with_dockers_rules(host: Host, backend: str) -> None:
    assert call_in(host.namespace, find_backend) == DEFAULT
    add_docker_rules(host, backend)
    assert call_in(host.namespace, find_backend) == backend


@pytest.mark.parametrize("backend", BACKENDS)
def test_rules_are_created_once(host: Host, backend: str) -> None:
    add_docker_rules(host, backend)
    assert [ensure(host), ensure(host)] == [True, False]


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.parametrize(
    "damage", ["-F WEAVE-FORWARD", "-F WEAVE-INPUT", "-D INPUT 1", "-F FORWARD", "-A WEAVE-INPUT -j ACCEPT"]
)
@pytest.mark.acts("restore rules and devices")
def test_damaged_rules_are_repaired(host: Host, backend: str, damage: str) -> None:
    add_docker_rules(host, backend)
    ensure(host)
    intact = call_in(host.namespace, lambda: list_rules(backend))
    host.run(f"{backend} -w {damage}")
    assert [ensure(host), ensure(host)] == [True, False]
    repaired = call_in(host.namespace, lambda: list_rules(backend))
    if damage != "-F FORWARD":  # that also removed Docker's rule
        assert repaired == intact


@pytest.mark.parametrize("backend", BACKENDS)
def test_our_jump_is_first_again_after_a_docker_restart(host: Host, backend: str) -> None:
    add_docker_rules(host, backend, ("DOCKER-FORWARD", "DOCKER-USER"))
    ensure(host)
    assert forward_rules(host, backend) == ["WEAVE-FORWARD", "DOCKER-USER", "DOCKER-FORWARD"]
    host.run(f"{backend} -w -I FORWARD -j DOCKER-USER")
    assert ensure(host)
    assert forward_rules(host, backend) == ["WEAVE-FORWARD", "DOCKER-USER", "DOCKER-USER", "DOCKER-FORWARD"]


@pytest.mark.parametrize("backend", BACKENDS)
def test_removal_leaves_other_rules_unchanged(host: Host, backend: str) -> None:
    add_docker_rules(host, backend)
    before = call_in(host.namespace, lambda: list_rules(backend))
    ensure(host)
    for _ in range(2):
        call_in(host.namespace, remove_rules)
        assert call_in(host.namespace, lambda: list_rules(backend)) == before


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_rollback_removes_only_the_redirection_of_the_hosts_queries(host: Host, backend: str) -> None:
    add_docker_rules(host, backend)
    address = "172.17.0.1"
    facts = FirewallFacts(dns_address=address, uses_spare_dns_port=True, spare_dns_addresses=(address,))
    call_in(host.namespace, lambda: ensure_rules(facts))
    before = call_in(host.namespace, lambda: list_rules(backend, NAT))
    others = [line for line in before if "WEAVE-DNS-OUT" not in line]
    for _ in range(2):
        call_in(host.namespace, remove_host_redirection)
        assert call_in(host.namespace, lambda: list_rules(backend, NAT)) == others != before


def test_removal_without_any_rules_creates_no_tables(host: Host) -> None:
    call_in(host.namespace, remove_rules)
    assert host.run("cat /proc/thread-self/net/ip_tables_names") == ""


@pytest.mark.parametrize("backend", BACKENDS)
def test_container_reaches_dns_but_not_the_mesh(host: Host, backend: str) -> None:
    """The host drops other DNS traffic, like a host with its own firewall."""
    add_docker_rules(host, backend)
    guest = add_gateway_guest(host)
    ensure(host)
    host.run(f"{backend} -w -A INPUT -p udp --dport 53 -j DROP")
    with (
        udp_socket(host.namespace, port=53) as dns,
        udp_socket(host.namespace, port=6783) as mesh,
        udp_socket(guest) as client,
    ):
        client.sendto(b"to the mesh", ("172.18.0.1", 6783))
        client.sendto(b"question", ("172.18.0.1", 53))
        assert dns.recv(100) == b"question"
        mesh.settimeout(0.2)
        with pytest.raises(TimeoutError):
            mesh.recv(100)


@pytest.mark.parametrize("backend", BACKENDS)
def test_container_reaches_the_outside_but_not_mesh_ports_or_exposed_subnets(
    host: Host, backend: str
) -> None:
    """The container uses the gateway bridge, which routes through the host."""
    add_docker_rules(host, backend)
    guest = add_gateway_guest(host)
    host.run("sysctl -qw net.ipv4.ip_forward=1")
    for rule in ("FORWARD -i docker_gwbridge -j ACCEPT", "FORWARD -o docker_gwbridge -j ACCEPT"):
        host.run(f"{backend} -w -A {rule}")
    host.run(f"{backend} -w -t nat -A POSTROUTING -s 172.18.0.0/16 ! -o docker_gwbridge -j MASQUERADE")
    host.underlay.run_in(guest, "ip route add default via 172.18.0.1")
    facts = FirewallFacts(exposures=(Exposure(parse_cidr("10.32.0.1/16")),))
    call_in(host.namespace, lambda: ensure_network(replace(CONFIG, firewall=facts)))
    inside = host.container()
    host.underlay.run_in(inside, "ip route add default via 10.32.0.1")
    ports = (6783, 6784)
    with (
        udp_socket(guest) as client,
        udp_socket(host.underlay.router, port=5000) as outside,
        udp_socket(host.underlay.router, port=ports[0]) as sleeve,
        udp_socket(host.underlay.router, port=ports[1]) as vxlan,
        udp_socket(inside, port=5000) as exposed,
    ):
        client.sendto(b"to the outside", (host.gateway, 5000))
        assert outside.recv(100) == b"to the outside"
        refused = (
            (sleeve, (host.gateway, ports[0])),
            (vxlan, (host.gateway, ports[1])),
            (exposed, ("10.32.1.1", 5000)),
        )
        for _, destination in refused:
            client.sendto(b"forged", destination)
        client.sendto(b"last", (host.gateway, 5000))
        assert outside.recv(100) == b"last"
        for sock, _ in refused:
            sock.settimeout(0.2)
            with pytest.raises(TimeoutError):
                sock.recv(100)


def add_gateway_guest(host: Host) -> str:
    """Create a container at 172.18.0.2 that routes through the host, and return its namespace."""
    guest = host.underlay.namespace("guest")
    host.run("ip link add docker_gwbridge type bridge")
    host.run("ip addr add 172.18.0.1/16 dev docker_gwbridge")
    host.run(f"ip link add port0 type veth peer name eth0 netns {guest}")
    host.run("ip link set port0 master docker_gwbridge")
    for name in ("port0", "docker_gwbridge"):
        host.run(f"ip link set {name} up")
    host.underlay.run_in(guest, "ip addr add 172.18.0.2/16 dev eth0")
    host.underlay.run_in(guest, "ip link set eth0 up")
    return guest


@pytest.mark.parametrize("backend", BACKENDS)
def test_local_containers_communicate_under_dockers_drop_policy(host: Host, backend: str) -> None:
    add_docker_rules(host, backend, ("DOCKER-FORWARD", "DOCKER-USER"))
    host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=1")
    call_in(host.namespace, lambda: ensure_network(CONFIG))
    with udp_socket(host.container()) as sender, udp_socket(host.container(), port=5000) as receiver:
        sender.sendto(b"hello", ("10.32.1.2", 5000))
        assert receiver.recv(100) == b"hello"
        call_in(host.namespace, remove_rules)
        sender.sendto(b"lost", ("10.32.1.2", 5000))
        receiver.settimeout(0.2)
        with pytest.raises(TimeoutError):
            receiver.recv(100)


@pytest.mark.parametrize("backend", BACKENDS)
def test_connections_between_containers_are_not_tracked(host: Host, backend: str) -> None:
    """So no entries remain after a container moves. An exposed host tracks them, for translation."""
    add_docker_rules(host, backend)
    host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=1")
    exposed = replace(CONFIG, firewall=FirewallFacts(exposures=(Exposure(parse_cidr("10.32.0.1/16")),)))
    tracked = []
    for config, receives in ((CONFIG, "10.32.1.2"), (exposed, "10.32.1.4")):
        call_in(host.namespace, lambda: ensure_network(config))  # noqa: B023
        with udp_socket(host.container()) as sender, udp_socket(host.container(), port=5000) as receiver:
            sender.sendto(b"hello", (receives, 5000))
            assert receiver.recv(100) == b"hello"
        tracked.append("dport=5000" in host.run("cat /proc/net/nf_conntrack"))
    assert tracked == [False, True]


def test_the_control_port_is_closed_to_packets_from_the_link(host: Host) -> None:
    """route_localnet lets a machine on the link send to 127.0.0.1; curl on this host still gets through."""
    ensure(host)
    host.run("sysctl -qw net.ipv4.conf.all.route_localnet=1")
    router = host.underlay.router
    host.underlay.run_in(router, "ip addr del 127.0.0.1/8 dev lo")
    host.underlay.run_in(router, f"ip route add 127.0.0.1/32 via {host.address} dev h1")
    host.underlay.run_in(router, "sysctl -qw net.ipv4.conf.all.route_localnet=1")

    def listen() -> socket.socket:
        return socket.create_server(("127.0.0.1", 6784))

    def connect() -> str:
        with socket.socket() as client:
            client.settimeout(0.5)
            try:
                client.connect(("127.0.0.1", 6784))
            except TimeoutError:
                return "no answer"
            return "connected"

    with call_in(host.namespace, listen):
        assert call_in(host.namespace, connect) == "connected"
        assert call_in(router, connect) == "no answer"
        call_in(host.namespace, remove_rules)
        assert call_in(router, connect) == "connected"


@pytest.mark.parametrize("backend", BACKENDS)
def test_exposed_subnet_is_routed_in_both_directions(host: Host, backend: str) -> None:
    """Between a container that routes through the host and an outside machine, under Docker's DROP policy."""
    add_docker_rules(host, backend, ("DOCKER-FORWARD", "DOCKER-USER"))
    host.run("sysctl -qw net.ipv4.ip_forward=1")
    exposure = Exposure(parse_cidr("10.32.0.1/16"), allow_from=(parse_cidr(f"{host.gateway}/32"),))
    config = replace(CONFIG, firewall=FirewallFacts(exposures=(exposure,)))
    call_in(host.namespace, lambda: ensure_network(config))
    container = host.container()
    host.underlay.run_in(container, "ip route add default via 10.32.0.1")
    outside = host.underlay.router
    with udp_socket(container, port=5000) as inner, udp_socket(outside, port=5000) as outer:
        inner.sendto(b"hello", (host.gateway, 5000))
        text, seen_from = outer.recvfrom(100)
        assert (text, seen_from[0]) == (b"hello", host.address), "masqueraded as the host"
        outer.sendto(b"answer", seen_from)
        assert inner.recvfrom(100) == (b"answer", (host.gateway, 5000))
    host.underlay.run_in(outside, f"ip route add 10.32.0.0/16 via {host.address}")
    with udp_socket(container, port=5001) as inner, udp_socket(outside) as outer:
        outer.sendto(b"knock", ("10.32.1.1", 5001))
        assert inner.recvfrom(100)[0] == b"knock"
    rules = call_in(host.namespace, lambda: list_rules(backend, NAT))
    host.run(f"{backend} -w -t nat -F")
    host.run("ip addr flush dev weave")
    assert call_in(host.namespace, lambda: ensure_network(config)).rules_changed
    assert call_in(host.namespace, lambda: list_rules(backend, NAT)) == rules
    assert call_in(host.namespace, read_exposed) == (exposure.cidr,)
    assert not call_in(host.namespace, lambda: ensure_network(config)).rules_changed
    call_in(host.namespace, remove_rules)
    assert not any("WEAVE" in line for line in call_in(host.namespace, lambda: list_rules(backend, NAT)))


@pytest.mark.parametrize("backend", BACKENDS)
def test_notrack_rules_exist_only_with_br_netfilter(host: Host, backend: str) -> None:
    def rules(*, has_br_netfilter: bool) -> str:
        facts = FirewallFacts(has_br_netfilter=has_br_netfilter)
        assert call_in(host.namespace, lambda: apply_rules(backend, facts))
        assert not call_in(host.namespace, lambda: apply_rules(backend, facts))
        return "\n".join(call_in(host.namespace, lambda: list_rules(backend, RAW)))

    assert "-A WEAVE-NOTRACK -i weave" in rules(has_br_netfilter=True)
    assert "WEAVE" not in rules(has_br_netfilter=False)


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.parametrize("bridge", ["weave", "weavebr-0000aa"])
def test_traffic_between_containers_keeps_its_source_address(host: Host, backend: str, bridge: str) -> None:
    """The host is exposed on part of the containers' range. The isolated bridge has no address."""
    add_docker_rules(host, backend)
    host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=1")
    exposure = Exposure(parse_cidr("10.32.1.0/31"))
    config = replace(CONFIG, firewall=FirewallFacts(exposures=(exposure,)))
    if bridge != "weave":
        host.run(f"ip link add {bridge} type bridge")
        host.run(f"ip link set {bridge} up")
    call_in(host.namespace, lambda: ensure_network(config))
    inside, outside = host.container(bridge), host.container(bridge)
    with udp_socket(inside, port=5000) as first, udp_socket(outside, port=5000) as second:
        first.sendto(b"from the exposed subnet", ("10.32.1.2", 5000))
        assert second.recvfrom(100)[1] == ("10.32.1.1", 5000)
    with udp_socket(inside, port=5001) as first, udp_socket(outside, port=5001) as second:
        second.sendto(b"to the exposed subnet", ("10.32.1.1", 5001))
        assert first.recvfrom(100)[1] == ("10.32.1.2", 5001)


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_dnat_between_neighbours_is_masqueraded_only_without_bridge_filtering(
    host: Host, backend: str
) -> None:
    add_docker_rules(host, backend)
    host.run("sysctl -qw net.ipv4.ip_forward=1")
    host.run(f"{backend} -w -t nat -A PREROUTING -d 10.32.0.1 -p udp -j DNAT --to 10.32.1.2")
    exposure = Exposure(parse_cidr("10.32.0.1/16"), masquerades=False)
    config = replace(CONFIG, firewall=FirewallFacts(exposures=(exposure,)))
    call_in(host.namespace, lambda: ensure_network(config))
    near, far = host.container(), host.container()
    for is_filtered, source in ((0, "10.32.0.1"), (1, "10.32.1.1")):
        host.run(f"sysctl -qw net.bridge.bridge-nf-call-iptables={is_filtered}")
        call_in(host.namespace, lambda: ensure_network(config))
        assert not call_in(host.namespace, lambda: ensure_network(config)).rules_changed
        # With filtering, that rule would also separate the containers on an operator's own bridge.
        assert ("! --ctstate DNAT" in host.run(f"{backend} -w -S WEAVE-FORWARD")) != is_filtered
        port = 5000 + is_filtered
        with udp_socket(near) as client, udp_socket(far, port=port) as server:
            client.sendto(b"request", ("10.32.0.1", port))
            sender = server.recvfrom(100)[1]
            server.sendto(b"response", sender)
            assert (sender[0], client.recvfrom(100)[1]) == (source, ("10.32.0.1", port))


def test_doctor_accepts_the_rules_that_a_router_left_before_bridge_filtering_changed(host: Host) -> None:
    """The rules for a filtering host are also those of 0.8.0, whose router runs until the relaunch."""
    facts = FirewallFacts(exposures=(Exposure(parse_cidr("10.32.0.1/16"), masquerades=False),))
    for is_filtered in (1, 0):
        host.run(f"sysctl -qw net.bridge.bridge-nf-call-iptables={is_filtered}")
        call_in(host.namespace, lambda: ensure_rules(facts))
        host.run(f"sysctl -qw net.bridge.bridge-nf-call-iptables={1 - is_filtered}")
        assert call_in(host.namespace, lambda: find_repairs(facts, DEFAULT)) == []


@pytest.mark.parametrize("is_filtered", [0, 1])
def test_a_dry_run_of_hide_lists_the_rules_that_this_host_has(host: Host, is_filtered: int) -> None:
    def apply(*exposures: Exposure) -> set[str]:
        call_in(host.namespace, lambda: ensure_rules(FirewallFacts(exposures=exposures)))
        return {line for line in host.run("iptables -w -t nat -S WEAVE").splitlines() if " -j " in line}

    host.run(f"sysctl -qw net.bridge.bridge-nf-call-iptables={is_filtered}")
    host.run("ip link add weave up type bridge")
    host.run("ip address add 10.9.1.254/24 dev weave")
    specs = split_addresses_only(["10.9.1.254/24"])
    before = apply(Exposure(parse_cidr("10.9.1.254/24"), masquerades=True))
    plan = call_in(host.namespace, lambda: list(plan_hide(read_settings({}), specs)))
    listed = {f"-A WEAVE {action.name}" for action in plan if action.of == "from chain WEAVE"}
    assert listed == before - apply() != set()


@pytest.mark.parametrize("table", ["main", "100"])
def test_the_host_may_route_through_a_container_on_the_operators_own_gateway(host: Host, table: str) -> None:
    def is_guarded() -> bool:
        ensure(host)
        return "-i docker_gwbridge -o docker_gwbridge" in host.run("iptables -w -S WEAVE-FORWARD")

    host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=0")
    host.run("ip link add docker_gwbridge up type bridge")
    host.run("ip address add 172.30.0.1/24 dev docker_gwbridge")
    assert is_guarded()
    host.run(f"ip route add 10.8.0.0/24 via 172.30.0.50 table {table}")
    assert not is_guarded()
    call_in(host.namespace, ensure_isolation)
    assert is_guarded()
