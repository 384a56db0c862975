"""The rules for `--host`, which close the kernel's UDP ports, and the removal of stale chains."""

from __future__ import annotations

import socket
from dataclasses import replace

import pytest

from tests.kernel.harness.firewall_setup import BACKENDS, CONFIG, add_docker_rules
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules, ensure_rules_without_router, list_our_chains
from weave_cli.host.netlink.ip_sockets import family_of
from weave_cli.host.network import ensure_network
from weave_cli.net.addresses import parse_trusted_subnets

_ADDRESSES = ("10.205.1.1", "10.205.1.2", "2001:db8::1", "2001:db8::2")


def list_open(host: Host, port: int) -> list[str]:
    """The host's addresses at which a wildcard socket, like the kernel's, receives external packets."""

    def arrives(address: str) -> bool:
        def open_socket() -> socket.socket:
            return socket.socket(family_of(address), socket.SOCK_DGRAM)

        with (
            call_in(host.namespace, open_socket) as receiver,
            call_in(host.underlay.router, open_socket) as sender,
        ):
            receiver.bind(("", port))
            receiver.settimeout(0.3)
            sender.sendto(b"probe", (address, port))
            try:
                return receiver.recv(16) == b"probe"
            except TimeoutError:
                return False

    return [address for address in _ADDRESSES if arrives(address)]


def apply(host: Host, facts: FirewallFacts) -> bool:
    return call_in(host.namespace, lambda: ensure_rules(facts) | ensure_rules(facts, ipv6=True))


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.guarantees("all ports between hosts are open at [that address only]")
def test_kernel_ports_are_open_only_at_the_given_address(underlay: Underlay, backend: str) -> None:
    host = underlay.host()
    add_docker_rules(host, backend)
    host.run("ip address add 10.205.1.2/24 dev eth0")
    for address in _ADDRESSES[2:]:
        host.run(f"ip address add {address}/64 dev eth0 nodad")
    underlay.run_in(underlay.router, "ip address add 2001:db8::fe/64 dev h1 nodad")
    for address in _ADDRESSES[2:]:
        underlay.run_in(underlay.router, f"ping -c1 -w10 {address}")
    all_subnets = parse_trusted_subnets("0.0.0.0/0,::/0")
    for address, trusted, port, expected in (
        ("::", None, 6784, _ADDRESSES),
        ("0.0.0.0", None, 6784, _ADDRESSES[:2]),
        ("10.205.1.2", None, 6784, ["10.205.1.2"]),
        ("2001:db8::2", None, 6784, ["2001:db8::2"]),
        ("10.205.1.2", (), 6784, ["10.205.1.2"]),  # WireGuard
        ("10.205.1.2", all_subnets, 6785, ["10.205.1.2"]),  # WireGuard
        ("10.205.1.2", all_subnets, 6784, _ADDRESSES[:2]),
    ):
        facts = FirewallFacts(mesh_address=address, clear_sources=trusted)
        apply(host, facts)
        call_in(host.namespace, lambda: ensure_rules_without_router(FirewallFacts()))
        assert list_open(host, port) == list(expected), facts
        assert not apply(host, facts), "the rules read back as written, and commands keep them"


@pytest.mark.parametrize("backend", BACKENDS)
def test_chains_of_an_earlier_launch_are_removed_from_every_table(underlay: Underlay, backend: str) -> None:
    host = underlay.host()
    add_docker_rules(host, backend)
    plain = FirewallFacts()
    apply(host, plain)
    expected = call_in(host.namespace, list_our_chains)
    apply(host, replace(plain, dns_listen_address="172.17.0.1", dns_address="172.17.0.1", clear_sources=()))
    assert {"filter/WEAVE-DNS-GUARD", "nat/WEAVE-TUNNEL"} < set(call_in(host.namespace, list_our_chains))
    assert apply(host, plain)
    assert call_in(host.namespace, list_our_chains) == expected


@pytest.mark.parametrize(
    ("address", "device"), [("10.205.1.1", "weave-vxlan"), ("2001:db8::1", "weave-vxlan6")]
)
def test_vxlan_is_sent_from_the_given_address(underlay: Underlay, address: str, device: str) -> None:
    host = underlay.host()
    host.run("ip address add 2001:db8::1/64 dev eth0 nodad")
    config = replace(CONFIG, uses_ipv6=True, firewall=FirewallFacts(mesh_address=address))
    first, second = (call_in(host.namespace, lambda: ensure_network(config)) for _ in range(2))
    assert f" local {address} " in host.run(f"ip -d link show {device}")
    assert (first.vxlan_index, first.vxlan6_index) == (second.vxlan_index, second.vxlan6_index)
    assert (first.vxlan6_index is not None) == (":" in address)
