"""On docker_gwbridge, a container receives only its own traffic, whatever addresses it uses."""

from __future__ import annotations

import socket
from collections.abc import Callable

import pytest

from tests.kernel.datapath.test_restoration import _list_codes
from tests.kernel.firewall.test_confinement import connects, is_blocked
from tests.kernel.harness.diagnosis import status
from tests.kernel.harness.namespaces import call_in, packet_socket
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.lab.helpers.isolation_probes import Namespace
from weave_cli.host.network import tear_down

_PREFIXES = {"172.18.0.": "/16", "fd00:18::": "/64 nodad"}


def connect(local: Router, number: int, *, has_ipv6: bool = True, qdisc: str = "") -> str:
    """Add a container of the automatic network to docker_gwbridge, in the order that Docker uses."""
    host, run_in = local.host, local.host.underlay.run_in
    container = host.container()
    host.run(f"ip link add veth{number} master docker_gwbridge up type veth peer name eth1 netns {container}")
    if qdisc:
        host.run(f"tc qdisc add dev veth{number} {qdisc}")
    run_in(container, f"ip link set eth1 address 02:42:00:00:00:0{number}")
    run_in(container, "sysctl -qw net.ipv6.conf.eth1.accept_dad=0 net.ipv6.conf.eth1.ndisc_notify=1")
    prefixes = [prefix for prefix in _PREFIXES if has_ipv6 or "." in prefix]
    for prefix in prefixes:
        run_in(container, f"ip address add dev eth1 {prefix}{number}{_PREFIXES[prefix]}")
    run_in(container, "ip link set eth1 up")
    for prefix in prefixes:
        run_in(container, f"ip route add default via {prefix}1")
    eventually(lambda: "weave-gateway" in host.run(f"ip link show veth{number}"), local.log)
    return container


@pytest.fixture
def local(router: Callable[[], Router]) -> Router:
    local = router()
    local.host.run("sysctl -qw net.ipv6.conf.default.accept_dad=0")
    local.host.run("ip link add docker_gwbridge address 02:42:00:00:00:01 up type bridge")
    for prefix, suffix in _PREFIXES.items():
        local.host.run(f"ip address add dev docker_gwbridge {prefix}1{suffix}")
    local.start()
    return local


@pytest.mark.guarantees("another container's MAC or IP address on `docker_gwbridge`")
def test_a_container_cannot_use_the_addresses_of_another(local: Router) -> None:
    host, run_in = local.host, local.host.underlay.run_in
    owner, other = connect(local, 2), connect(local, 3)
    addresses = [f"{prefix}2" for prefix in _PREFIXES]
    assert all(connects(host.namespace, owner, address) for address in addresses)

    host.run("tc qdisc del dev veth3 clsact")
    eventually(lambda: "bpf" in host.run("tc filter show dev veth3 ingress"), local.log)
    for prefix, suffix in _PREFIXES.items():
        run_in(other, f"ip address add dev eth1 {prefix}2{suffix}")
    local.stop()
    local.start()  # it must not adopt the new addresses
    local.stop()
    run_in(owner, "ip link set eth1 down")
    host.run("ip neighbour flush dev docker_gwbridge")
    assert all(is_blocked(host.namespace, other, address) for address in addresses)
    assert "02:42:00:00:00:03" not in "".join(host.run(f"ip neighbour show {ip}") for ip in addresses)
    assert connects(host.namespace, other, "172.18.0.3")

    # The bridge floods frames for a MAC address that it does not know, and must not learn it from this port.
    host.run("ip neighbour replace 172.18.0.2 lladdr 02:42:00:00:00:02 dev docker_gwbridge")
    run_in(other, "ip link set eth1 address 02:42:00:00:00:02")
    with packet_socket(other, "eth1") as sender:
        sender.send(bytes.fromhex("ffffffffffff 024200000002 0800") + bytes(46))
    assert "02:42:00:00:00:02" not in host.run("bridge fdb show dev veth3")
    assert is_blocked(host.namespace, other, "172.18.0.2")

    call_in(host.namespace, tear_down)
    assert "alias" not in host.run("ip link show veth3")
    assert connects(host.namespace, other, "172.18.0.2"), "a reset removes the filters"


def test_a_container_without_ipv6_cannot_use_the_ipv6_address_of_another(local: Router) -> None:
    host, run_in = local.host, local.host.underlay.run_in
    owner, other = connect(local, 2), connect(local, 3, has_ipv6=False)
    assert connects(host.namespace, owner, "fd00:18::2")
    # Its neighbour solicitation for the gateway would replace the host's entry for that address.
    run_in(other, "ip address add dev eth1 fd00:18::2/64 nodad")
    assert is_blocked(other, host.namespace, "fd00:18::1")
    assert "02:42:00:00:00:02" in host.run("ip neighbour show fd00:18::2")
    assert connects(other, host.namespace, "172.18.0.1")


def test_status_and_doctor_agree_on_a_qdisc_that_is_older_than_the_filters(local: Router) -> None:
    connect(local, 2, qdisc="clsact")
    connect(local, 3, qdisc="ingress")
    eventually(lambda: "tc filters are missing on veth3," in status(local), local.log)
    assert _list_codes(local) == ["devices.filters"] and "veth2" not in status(local)
    local.host.run("tc qdisc del dev veth3 ingress")
    eventually(lambda: status(local).startswith("OK"), local.log)
    assert _list_codes(local) == []


def test_a_vpn_container_still_routes(local: Router) -> None:
    host, run_in = local.host, local.host.underlay.run_in
    vpn, client = connect(local, 2), host.underlay.namespace("client")
    run_in(vpn, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    run_in(vpn, f"ip link add tun0 up type veth peer name eth0 netns {client}")
    run_in(client, "ip link set eth0 up")
    for (prefix, suffix), tunnel in zip(_PREFIXES.items(), ("10.8.0.", "fd00:8::"), strict=True):
        run_in(vpn, f"ip address add dev tun0 {tunnel}1{suffix}")
        run_in(client, f"ip address add dev eth0 {tunnel}2{suffix}")
        run_in(client, f"ip route add default via {tunnel}1")
        host.run(f"ip route add {tunnel}0{suffix.split()[0]} via {prefix}2")
        # The container's first request for the gateway's MAC address comes from its address in the tunnel.
        family = socket.AF_INET6 if ":" in prefix else socket.AF_INET
        with (
            Namespace.named(host.namespace).socket(family, socket.SOCK_DGRAM) as receiver,
            Namespace.named(vpn).socket(family, socket.SOCK_DGRAM) as sender,
        ):
            receiver.bind((f"{prefix}1", 0))
            receiver.settimeout(10)
            sender.bind((f"{tunnel}1", 0))
            sender.sendto(b"tunnel", receiver.getsockname())
            assert receiver.recv(16) == b"tunnel"
        eventually(lambda prefix=prefix: connects(client, host.namespace, f"{prefix}1"), local.log)
        assert connects(host.namespace, client, f"{tunnel}2")
