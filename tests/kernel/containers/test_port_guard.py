"""Nothing enters a host through a bridge port, and containers ignore router advertisements."""

from __future__ import annotations

import errno
import json
import os
import signal
import socket
from collections.abc import Callable
from typing import Any

import pytest
from pytest_mock import MockerFixture

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.kernel.harness.passwords import connections
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.lab.helpers.isolation_probes import (
    LINK_LOCAL_MACS,
    Namespace,
    probe_frames,
    probe_host_entry,
    probe_router_advertisement,
    probe_vxlan_from_container,
    send_as_user,
)
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.veth import join_bridges
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules
from weave_cli.host.network import ensure_ports, tear_down
from weave_cli.net.networks import derive_isolated_network

_MAC = "7a:00:00:00:00:01"


def plug(host: Host, bridge: str, port: str, namespace: str | None = None) -> str:
    """Connect a namespace to a bridge without a guard, as Docker or 0.2.0 does, and return the namespace."""
    namespace = namespace or host.underlay.namespace(f"h{host.number}{port}")
    host.run(f"ip link add {port} master {bridge} up type veth peer name eth-{port} netns {namespace}")
    host.underlay.run_in(namespace, f"ip link set eth-{port} up")
    wait_for_port(host, port, state="forwarding")
    return namespace


def add_bridge(host: Host, name: str) -> None:
    host.run(f"ip link add {name} address {_MAC} up type bridge")
    host.run(f"sysctl -w net.ipv6.conf.{name}.accept_ra=0")  # as Docker does


def read_port(host: Host, name: str) -> dict[str, Any]:
    return dict(json.loads(host.run(f"ip -j -d link show {name}"))[0]["linkinfo"]["info_slave_data"])


def wait_for_port(host: Host, name: str, **wanted: object) -> None:
    eventually(lambda: wanted.items() <= read_port(host, name).items(), lambda: str(read_port(host, name)))


def assert_stays_out(container: str, host: Host) -> None:
    inside, outside = Namespace.named(container), Namespace.named(host.namespace)
    assert probe_host_entry(inside, outside) == set()
    assert probe_router_advertisement(inside, outside) == set()


@pytest.mark.guarantees("frames to link-local MAC addresses", "IPv6 router advertisements")
def test_new_ports_are_guarded_without_a_router(underlay: Underlay) -> None:
    host, network = underlay.host(), derive_isolated_network("shop")
    call_in(host.namespace, lambda: ensure_bridge(_MAC, 1450, network))
    call_in(host.namespace, lambda: ensure_ports(network, "0a:00:00:00:00:01", 1450, 6784, None))
    one, two = (host.container(network.bridge) for _ in range(2))
    for port in ("vethwl1", "vethwl2"):
        wait_for_port(host, port, state="forwarding")
    inside, victim = Namespace.named(one), Namespace.named(two)
    assert probe_frames(inside, victim) >= {"ipv4", "ipv6", "other", "tagged ipv6"}
    assert probe_frames(inside, victim, LINK_LOCAL_MACS[1:]) == set()
    assert probe_router_advertisement(inside, victim) == set()
    assert probe_router_advertisement(inside, Namespace.named(host.namespace)) == set()
    # Only the firewall keeps IPv4 broadcasts out of the bridge's own IP stack.
    assert probe_host_entry(inside, Namespace.named(host.namespace)) <= {f"udp4 on {network.bridge}"}
    # The way that docs/security.md lets a container accept router advertisements.
    host.run("tc filter del dev vethwl2 egress")
    assert probe_router_advertisement(inside, victim) == {"eth0"}


def test_host_is_protected_on_a_kernel_without_the_filter(underlay: Underlay, mocker: MockerFixture) -> None:
    mocker.patch(
        "weave_cli.host.devices.port_guard.add_filter", side_effect=OSError(errno.ENOENT, "no classifier")
    )
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(_MAC, 1450))
    container = host.container()
    wait_for_port(host, "vethwl1", state="forwarding")
    assert probe_host_entry(Namespace.named(container), Namespace.named(host.namespace)) == set()


def test_the_port_in_a_joined_bridge_is_guarded(underlay: Underlay) -> None:
    """A bridge with spanning tree, such as libvirt's, also delivers link-local frames to the port's stack."""
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(_MAC, 1450))
    host.run("ip link add virbr0 up type bridge stp_state 1")
    call_in(host.namespace, lambda: join_bridges("vethwebl1", "vethwebg1", "virbr0"))
    container = host.container()
    for port in ("vethwl1", "vethwebl1"):
        wait_for_port(host, port, state="forwarding")
    assert probe_host_entry(Namespace.named(container), Namespace.named(host.namespace)) == set()


def test_large_multicast_dns_datagrams_pass(underlay: Underlay) -> None:
    """They have the hop limit and source of a router advertisement, and a fragment header."""
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(_MAC, 1450))
    one, two = host.container(), host.container()
    for number, container in enumerate((one, two), 1):
        underlay.run_in(container, f"ip address add fe80::{number}/64 dev eth0 nodad")
    sender, receiver = (
        Namespace.named(name).socket(socket.AF_INET6, socket.SOCK_DGRAM) for name in (one, two)
    )
    with sender, receiver:
        receiver.bind(("::", 5353))
        receiver.settimeout(10)
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, 255)
        index = call_in(one, lambda: socket.if_nametoindex("eth0"))
        for size in (100, 4000):
            sender.sendto(bytes(size), ("fe80::2", 5353, 0, index))
            assert len(receiver.recv(5000)) == size


@pytest.mark.guarantees("Ports that Docker creates are guarded by the router")
def test_the_router_guards_old_and_foreign_ports(router: Callable[[], Router]) -> None:
    local = router()
    host = local.host
    for bridge in ("weave", "docker0"):
        add_bridge(host, bridge)
    containers = {"vethwl7": plug(host, "weave", "vethwl7"), "veth1": plug(host, "docker0", "veth1")}
    entered = probe_host_entry(Namespace.named(containers["vethwl7"]), Namespace.named(host.namespace))
    assert entered == {f"{kind} on vethwl7" for kind in ("udp4", "udp6", "arp")}
    local.start()
    add_bridge(host, "docker_gwbridge")
    containers |= {"veth2": plug(host, "weave", "veth2"), "veth3": plug(host, "docker_gwbridge", "veth3")}
    for port, container in containers.items():
        wait_for_port(host, port, group_fwd_mask="0xfffd")
        assert_stays_out(container, host)
    old, foreign = (Namespace.named(containers[port]) for port in ("vethwl7", "veth2"))
    assert probe_router_advertisement(foreign, old) == probe_router_advertisement(old, foreign) == set()


@pytest.mark.guarantees("reach no other container or host")
def test_link_local_frames_do_not_cross_hosts(router: Callable[[], Router]) -> None:
    one, two = router(), router()
    one.start()
    two.start(one.host.address)
    near, far = one.host.container(), two.host.container()
    sender, receiver = Namespace.named(near), Namespace.named(far)
    eventually(lambda: "vxlan" in connections(one) and bool(probe_frames(sender, receiver)), one.log)
    # Hosts that run 0.2.0 would accept them.
    assert probe_frames(sender, Namespace.named(two.host.namespace), LINK_LOCAL_MACS[1:]) == set()
    assert not one.host.run("tc filter show dev weave-vxlan egress"), "a filter would slow down every frame"
    os.kill(one.pid, signal.SIGSTOP)  # or it could restore the entry before the probe
    mac = LINK_LOCAL_MACS[14].hex(":")
    one.host.run(f"bridge fdb del {mac} dev weave-vxlan self")
    assert probe_frames(sender, Namespace.named(two.host.namespace), LINK_LOCAL_MACS[1:])
    os.kill(one.pid, signal.SIGCONT)
    # The log may not show it: an update that became due during the pause restores the entry silently.
    eventually(lambda: mac in one.host.run("bridge fdb show dev weave-vxlan"), one.log)
    assert probe_frames(sender, Namespace.named(two.host.namespace), LINK_LOCAL_MACS[1:]) == set()
    assert read_port(two.host, "weave-tap")["group_fwd_mask"] == "0xfffd"
    assert_stays_out(near, two.host)
    assert probe_router_advertisement(sender, receiver) == set()


def test_containers_of_any_docker_network_do_not_reach_the_vxlan_port(router: Callable[[], Router]) -> None:
    local = router()
    host = local.host
    add_bridge(host, "br-0123456789ab")
    local.start()
    victim, container = host.container(), plug(host, "br-0123456789ab", "veth1")
    assert not probe_vxlan_from_container(Namespace.named(container), Namespace.named(victim))


@pytest.mark.parametrize("br_netfilter", [0, 1])
@pytest.mark.refrains("isolate a port of `docker_gwbridge`")
@pytest.mark.acts("isolate a port of `docker_gwbridge`")
@pytest.mark.guarantees("any frame to another container on `docker_gwbridge`")
def test_containers_are_isolated_on_the_gateway_bridge(
    router: Callable[[], Router], br_netfilter: int
) -> None:
    local = router()
    host = local.host
    host.run(f"sysctl -w net.bridge.bridge-nf-call-ip6tables={br_netfilter}")
    add_bridge(host, "docker_gwbridge")
    local.start()
    network = derive_isolated_network("shop")
    call_in(host.namespace, lambda: ensure_bridge(_MAC, 1450, network))
    # Docker connects the two interfaces in either order.
    shop = plug(host, "docker_gwbridge", "veth1", host.container(network.bridge))
    automatic = plug(host, "weave", "vethwl7", plug(host, "docker_gwbridge", "veth2"))
    swarm = plug(host, "docker_gwbridge", "veth3")
    for port in ("veth1", "veth2"):
        wait_for_port(host, port, isolated=True)
    assert probe_frames(Namespace.named(shop), Namespace.named(automatic)) == set()
    reached = probe_frames(Namespace.named(shop), Namespace.named(swarm))
    assert "ipv4" in reached, "a swarm's published ports are behind such a port"
    assert ("ipv6" in reached) == (not br_netfilter)
    local.kill()
    call_in(host.namespace, tear_down)
    for port in ("veth1", "veth2", "veth3"):
        assert read_port(host, port).items() >= {("isolated", False), ("group_fwd_mask", "0")}


def test_the_host_does_not_route_ipv6_between_containers_on_the_gateway_bridge(underlay: Underlay) -> None:
    host = underlay.host()
    add_bridge(host, "docker_gwbridge")
    host.run("sysctl -w net.ipv6.conf.all.forwarding=1")
    host.run("ip address add fd00:18::1/64 dev docker_gwbridge nodad")
    one, two = (plug(host, "docker_gwbridge", f"veth{number}") for number in (2, 3))
    for number, container in enumerate((one, two), 2):
        underlay.run_in(container, f"ip address add fd00:18::{number}/64 dev eth-veth{number} nodad")
        host.run(f"bridge link set dev veth{number} isolated on")
    underlay.run_in(one, "sysctl -w net.ipv6.conf.eth-veth2.accept_redirects=0")
    underlay.run_in(one, "ip route add fd00:18::3 via fd00:18::1")
    with Namespace.named(two).socket(socket.AF_INET6, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("::", 9))
        receiver.settimeout(10)
        send_as_user(Namespace.named(one), b"open", "fd00:18::3", 9)
        assert receiver.recv(16) == b"open"
        call_in(host.namespace, lambda: ensure_rules(FirewallFacts(), ipv6=True))
        send_as_user(Namespace.named(one), b"closed", "fd00:18::3", 9)
        receiver.settimeout(0.5)
        with pytest.raises(TimeoutError):
            receiver.recv(16)


@pytest.mark.refrains("turn hairpin mode off")
@pytest.mark.acts("turn hairpin mode off")
def test_hairpin_mode_on_ports_to_other_hosts_is_logged_and_turned_off(router: Callable[[], Router]) -> None:
    local = router()
    local.start()
    plug(local.host, "weave", "vethwl7")
    local.host.run("bridge link set dev vethwl7 hairpin on")
    for port, command in (
        ("weave-vxlan", "ip link set weave-vxlan type bridge_slave hairpin on"),
        ("weave-tap", "bridge link set dev weave-tap hairpin on"),
    ):
        local.host.run(command)
        wait_for_port(local.host, port, hairpin=False)
        eventually(lambda port=port: f'Hairpin mode enabled on "{port}"' in local.log(), local.log)
    assert read_port(local.host, "vethwl7")["hairpin"]
