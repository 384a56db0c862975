"""Only listed machines reach the automatic network, and no packet for a network takes the default route."""

from __future__ import annotations

import socket
from collections.abc import Callable

import pytest

from tests.kernel.harness.firewall_setup import BACKENDS, add_docker_rules
from tests.kernel.harness.namespaces import Host, call_in
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.networks.routed_traffic import Path, send_udp, transfer
from weave_cli.base.constants import IPV6_OPTION
from weave_cli.host.firewall import own_rules
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.iptables import find_backend, for_ipv6, list_rules, restore
from weave_cli.host.firewall.own_rules import ensure_rules_without_router, find_repairs, read_exposures
from weave_cli.host.firewall.recorded_facts import with_router_facts
from weave_cli.host.network import tear_down
from weave_cli.net.addresses import parse_cidr

_SUBNETS = ("10.48.8.0/24", "fd00:48::/64")
_STRAYS = ("10.48.8.7", "fd00:48::7")


def connects(client: str, server: str, address: str) -> bool:
    return transfer(Path(Namespace.named(client), Namespace.named(server), address, 5))


def is_blocked(client: str, server: str, address: str) -> bool:
    """Whether a datagram fails to arrive, whatever would happen to a response."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sender, receiver = (Namespace.named(name).socket(family, socket.SOCK_DGRAM) for name in (client, server))
    with sender, receiver:
        receiver.bind((address, 0))
        receiver.settimeout(0.3)
        try:
            sender.sendto(b"private", receiver.getsockname())
            receiver.recv(16)
        except (PermissionError, TimeoutError):
            return True
    return False


def prepare(host: Host) -> str:
    """Turn on routing, and return the host's IPv6 address."""
    host.run("sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for namespace in (host.namespace, host.underlay.router):
        host.underlay.run_in(namespace, "sysctl -qw net.ipv6.conf.default.accept_dad=0")
    address = host.add_ipv6()
    eventually(lambda: connects(host.underlay.router, host.namespace, address), lambda: "no IPv6")
    return address


def assert_rules_are_recovered(host: Host) -> None:
    """Doctor and the commands know the router's settings only from its rules."""

    def check() -> None:
        backend, facts = find_backend(), FirewallFacts(exposures=read_exposures())
        expected = with_router_facts(facts, list_rules(backend), list_rules(for_ipv6(backend)))
        for ipv6 in (False, True):
            repairs = find_repairs(expected, backend, ipv6=ipv6)
            assert not [line for line in repairs if "ADMITTED" in line or "STRAY" in line]
        ensure_rules_without_router(facts)

    call_in(host.namespace, check)


@pytest.mark.guarantees("The automatic network has the same default")
def test_only_listed_machines_reach_the_automatic_network(router: Callable[[], Router]) -> None:
    local = router()
    host, run_in, lan = local.host, local.host.underlay.run_in, local.host.underlay.router
    outer = (host.address, prepare(host))
    neighbours = (host.gateway, outer[1].replace("::1", "::fe"))
    local.start("--ipv6-subnet=fd00:32::/64", "--ipalloc-range=10.32.0.0/16")
    own, inner = ("10.32.0.1", "fd00:32::ea7e:a20:1"), ("10.32.1.1", "fd00:32::7")
    expose = f"/expose/{own[0]}/16"
    assert local.ask("POST", expose)[0] == 204
    container = host.container()
    run_in(container, f"ip address add {inner[1]}/64 dev eth0 nodad")
    for program, index, subnet in (("iptables", 0, "10.32.0.0/16"), ("ip6tables", 1, "fd00:32::/64")):
        run_in(container, f"ip route add default via {own[index]}")
        run_in(lan, f"ip route add {subnet} via {outer[index]}")
        eventually(lambda index=index: connects(host.namespace, container, inner[index]), local.log)
        assert connects(container, lan, neighbours[index]), "outbound traffic"
        assert connects(container, host.namespace, own[index])
        assert connects(host.namespace, host.namespace, own[index])
        rule = f"PREROUTING -t nat -d {inner[index]} -i eth0 -j DNAT --to"
        forwarded = ("10.32.1.9", "fd00:32::9")[index]
        run_in(container, f"ip address add {forwarded} dev eth0" + " nodad" * index)
        host.run(f"{program} -w -A {rule} {forwarded}")
        family = (socket.AF_INET, socket.AF_INET6)[index]
        with (
            Namespace.named(container).socket(family, socket.SOCK_STREAM) as server,
            Namespace.named(lan).socket(family, socket.SOCK_STREAM) as client,
        ):
            server.bind((forwarded, 80))
            server.listen()
            client.settimeout(10)
            assert client.connect_ex((inner[index], 80)) == 0, "the operator's DNAT rule"
        host.run(f"{program} -w -D {rule} {forwarded}")
    for program, index, public in (("iptables", 0, "203.0.113.9"), ("ip6tables", 1, "2001:db8:9::9")):
        host.run(f"{program} -w -t nat -A OUTPUT -d {public} -j DNAT --to {inner[index]}")
        family = (socket.AF_INET, socket.AF_INET6)[index]
        with (
            Namespace.named(container).socket(family, socket.SOCK_STREAM) as server,
            Namespace.named(host.namespace).socket(family, socket.SOCK_STREAM) as client,
        ):
            server.bind((inner[index], 81))
            server.listen()
            client.settimeout(10)
            assert client.connect_ex((public, 81)) == 0, "DNAT of the host's own connections"
    paths = [*((lan, container, ip) for ip in inner), *((lan, host.namespace, ip) for ip in own)]
    assert all(is_blocked(*path) for path in paths)
    assert local.ask("POST", f"{expose}?allow-from=192.0.2.0/24,2001:db8::/32")[0] == 204
    assert local.ask("POST", "/expose/10.9.0.1/24?allow-from=0.0.0.0/0,::/0")[0] == 204
    assert all(is_blocked(*path) for path in paths), "other machines and other subnets"

    assert local.ask("POST", f"{expose}?allow-from={neighbours[0]}/32,{neighbours[1]}/128")[0] == 204
    assert all(connects(*path) for path in paths)
    local.stop()
    assert_rules_are_recovered(host)
    assert all(connects(*path) for path in paths)
    for program in ("iptables", "ip6tables"):
        host.run(f"{program} -w -F WEAVE-ADMITTED")
    local.start("--ipv6-subnet=fd00:32::/64", "--ipalloc-range=10.32.0.0/16")
    assert all(connects(*path) for path in paths), "the list is stored"
    assert local.ask("POST", expose)[0] == 204
    assert all(is_blocked(*path) for path in paths)

    assert local.ask("POST", f"{expose}?allow-from={neighbours[1]}/128")[0] == 204
    local.stop()
    local.start("--ipv6-subnet=fd00:32::/64", "--ipalloc-range=10.32.0.0/16")
    assert connects(lan, container, inner[1]), "a list with only IPv6"
    local.stop()
    # What `weave expose` of 0.11.0 does while the router is stopped.
    facts = FirewallFacts(exposures=(Exposure(parse_cidr(f"{own[0]}/16")),))
    call_in(host.namespace, lambda: ensure_rules_without_router(facts))
    assert all(is_blocked(*path) for path in paths)
    local.start("--ipv6-subnet=fd00:32::/64", "--ipalloc-range=10.32.0.0/16")
    assert all(is_blocked(*path) for path in paths), "the stored list does not return"


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_kernel_without_reject_drops_stray_packets(
    router: Callable[[], Router], backend: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = router().host
    add_docker_rules(host, backend)
    host.underlay.run_in(host.underlay.router, f"ip address add {_STRAYS[0]} dev lo")
    path = (host.namespace, host.underlay.router, _STRAYS[0])
    facts = FirewallFacts(network_subnets=(parse_cidr(_SUBNETS[0]),))
    assert not is_blocked(*path)

    def restore_without_reject(program: str, lines: list[str]) -> bool:
        return restore(program, [line.replace("-j REJECT", "-j ABSENT") for line in lines])

    with monkeypatch.context() as patch:
        patch.setattr(own_rules, "restore", restore_without_reject)
        assert call_in(host.namespace, lambda: own_rules.ensure_rules(facts))
        assert not call_in(host.namespace, lambda: own_rules.ensure_rules(facts))
    assert is_blocked(*path)
    assert call_in(host.namespace, lambda: find_repairs(facts, backend)) == []
    assert call_in(host.namespace, lambda: own_rules.ensure_rules(facts))
    assert "-j REJECT" in host.run(f"{backend} -w -S WEAVE-STRAY")


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.guarantees("instead of leaving unencrypted by the default route")
def test_packets_for_a_network_do_not_take_the_default_route(
    router: Callable[[], Router], backend: str
) -> None:
    local = router()
    host, run_in, lan = local.host, local.host.underlay.run_in, local.host.underlay.router
    add_docker_rules(host, backend)
    host.run(f"{backend} -w -P FORWARD ACCEPT")
    outer = (host.address, prepare(host))
    gateways = (host.gateway, outer[1].replace("::1", "::fe"))
    container = host.underlay.namespace("bridged")
    host.run(f"ip link add docker0 up type veth peer name eth0 netns {container}")
    run_in(container, "ip link set eth0 up")
    for prefix, length, option in (("172.17.0.", 16, ""), ("fd00:17::", 64, "nodad")):
        host.run(f"ip address add {prefix}1/{length} dev docker0 {option}")
        run_in(container, f"ip address add {prefix}2/{length} dev eth0 {option}")
        run_in(container, f"ip route add default via {prefix}1")
        run_in(lan, f"ip route add {prefix}2 via {outer[bool(option)]}")
    for address in (*_STRAYS, "10.33.0.7"):
        run_in(lan, f"ip address add {address} dev lo")
    paths = [(client, lan, address) for client in (host.namespace, container) for address in _STRAYS]

    def wait_until(check: Callable[[str, str, str], bool]) -> None:
        eventually(lambda: all(check(*path) for path in paths), local.log)

    local.start()
    wait_until(connects)
    create = f"/network/shop?subnet={_SUBNETS[0]}&option={IPV6_OPTION}={_SUBNETS[1]}"
    assert local.ask("PUT", create)[0] < 300
    wait_until(is_blocked)
    assert connects(host.namespace, lan, "10.33.0.7"), "real machines may use the automatic range"
    for family, stray, address in zip((socket.AF_INET, socket.AF_INET6), _STRAYS, outer, strict=True):
        with (
            Namespace.named(host.namespace).socket(family, socket.SOCK_STREAM) as server,
            Namespace.named(lan).socket(family, socket.SOCK_STREAM) as client,
        ):
            server.bind((address, 0))
            server.listen()
            client.bind((stray, 0))
            client.settimeout(10)
            assert client.connect_ex(server.getsockname()) == 0, "replies pass"

    for destinations in (_SUBNETS, ("10.0.0.0/8 table 52", "fd00:48::7 table 52")):
        for verb, check in (("add", connects), ("del", is_blocked)):
            for destination, gateway in zip(destinations, gateways, strict=True):
                host.run(f"ip route {verb} {destination} via {gateway}")
            # Not `connects`, whose first packet may precede the change.
            eventually(lambda verb=verb: not any(is_blocked(*p) == (verb == "add") for p in paths), local.log)
            assert all(check(*path) for path in paths)

    local.stop()
    assert_rules_are_recovered(host)
    assert all(is_blocked(*path) for path in paths)
    local.start()
    assert all(is_blocked(*path) for path in paths)
    assert local.ask("DELETE", "/network/shop")[0] == 204
    eventually(lambda: not any(is_blocked(*path) for path in paths), local.log)

    # As with a VPN whose routing rule takes all traffic.
    assert local.ask("POST", "/expose/10.33.0.1/24")[0] == 204
    host.run(f"ip route add default via {host.gateway} table 53")
    host.run("ip rule add to 10.33.0.0/24 lookup 53")
    assert is_blocked(host.namespace, lan, "10.33.0.7")
    local.stop()
    call_in(host.namespace, tear_down)
    assert send_udp(Path(Namespace.named(host.namespace), Namespace.named(lan), "10.33.0.7"))
    assert "WEAVE" not in host.run(f"{backend} -w -S")
