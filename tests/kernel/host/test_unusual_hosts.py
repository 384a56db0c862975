"""Unusual routes, names and iptables installations are read correctly."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import subprocess
from itertools import product
from pathlib import Path

import pytest

from tests.advice import decided
from tests.kernel.harness.firewall_setup import BACKENDS
from weave_cli.cli.doctor.checks.gateway import _check_own_address
from weave_cli.host.changes import open_firewall_events, take_snapshot, wait_for_change
from weave_cli.host.firewall import iptables, own_rules
from weave_cli.host.firewall.facts import FirewallFacts, IsolatedExposure
from weave_cli.host.firewall.probes import Path as PacketPath
from weave_cli.host.firewall.probes import find_path, probe_ports
from weave_cli.host.netlink.interfaces import is_running
from weave_cli.host.netlink.netns import call_in_new_namespace
from weave_cli.host.netlink.routes import read_underlay_mtu
from weave_cli.host.system import binaries
from weave_cli.host.system.listeners import read_remote_addresses
from weave_cli.net.addresses import parse_any_cidr

_DNS = "172.17.0.1"


def _run(script: str) -> bytes:
    return subprocess.check_output(
        ["/bin/bash", "-ec", script], env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    )


def _is_open(device: str, port: int) -> bool:
    return not probe_ports([("udp", port)], PacketPath(device, _DNS, "192.168.1.2")).blocked


def test_only_unicast_routes_over_other_devices_give_the_mtu() -> None:
    def check() -> None:
        _run("ip link set lo up; ip link add eth0 mtu 1400 up type bridge")
        _run("ip -6 route add unreachable default")
        assert read_underlay_mtu() == 1400
        _run("ip link add br-lan mtu 1450 up type bridge; ip route add default dev br-lan metric 9")
        _run("ip link add weave-tap mtu 1300 up type bridge")
        for route in (
            "blackhole default",
            "default dev lo",
            "default dev weave-tap",
            "multicast 0/0 dev eth0",
        ):
            _run(f"ip route replace {route} metric 1")
            assert read_underlay_mtu() == 1450, route

    call_in_new_namespace(check)


@pytest.mark.parametrize("backend", BACKENDS)
def test_names_and_comments_may_contain_any_byte(backend: str) -> None:
    def check() -> None:
        _run(rf"""
            name=$'fifteen-bytes-\xd0'
            ip link add $name index 77 mtu 1400 up type veth peer other; ip link set other up
            ip address add 192.168.1.1/24 dev $name; ip route add default via 192.168.1.2
            ip neighbour add 192.168.1.2 dev $name lladdr 02:00:00:00:00:01
            {backend} -N DOCKER
            {backend} -A INPUT -p icmp -j LOG --log-prefix 'Заблокированный пакет: '
            {backend} -A INPUT -i $name -p udp --dport 9 -m comment --comment $'one\ntwo\r\xff' -j DROP
        """)
        assert own_rules.ensure_rules(FirewallFacts())
        assert not own_rules.ensure_rules(FirewallFacts())
        assert read_underlay_mtu() == 1400
        assert socket.if_nameindex() in take_snapshot()
        assert [str(address) for address in read_remote_addresses()] == ["192.168.1.2"]
        probe = probe_ports([("udp", 9), ("udp", 6783)], find_path(None, None))
        assert [entry.port for entry in probe.blocked] == [("udp", 9)]
        _run("ip link set $'fifteen-bytes-\\xd0' down")
        assert not is_running(77)

    call_in_new_namespace(check)


def test_a_new_internal_network_of_docker_29_wakes_the_router() -> None:
    def check() -> None:
        _run("iptables-nft -N DOCKER-INTERNAL")
        with open_firewall_events() as events:
            _run("iptables-nft -A DOCKER-INTERNAL ! -s 172.20.0.0/16 -o br-shop -j DROP")
            asyncio.run(asyncio.wait_for(wait_for_change(events, lambda: None), 10))
        assert iptables.find_docker_bridges(iptables.list_rules("iptables-nft"), ["br-shop"]) == ("br-shop",)

    call_in_new_namespace(check)


@pytest.mark.parametrize("has_ipv6", [False, True])
def test_the_gateway_bridge_needs_an_address_in_each_enabled_subnet(has_ipv6: bool) -> None:
    def check() -> None:
        pools = [{"Subnet": "172.30.0.0/16"}, {"Subnet": "fd00:5::/64"}]
        network = {"EnableIPv6": has_ipv6, "IPAM": {"Config": pools}}
        _run("ip link add docker_gwbridge type bridge")
        (finding,) = _check_own_address(network)
        assert ("fd00:5::1/64" in str(finding.fix)) == has_ipv6
        _run(decided(finding.fix))
        assert not list(_check_own_address(network))

    call_in_new_namespace(check)


def test_only_dockers_bridges_count_as_containers() -> None:
    def check() -> None:
        facts = FirewallFacts(dns_listen_address=_DNS)
        _run("for name in eth0 br-lan br-shop docker0; do ip link add $name type bridge; done")
        own_rules.ensure_rules(facts)
        assert _is_open("br-shop", 53), "with --iptables=false, it may be Docker's"
        _run("""
            for chain in DOCKER DOCKER-BRIDGE DOCKER-USER-WAN; do iptables -N $chain; done
            ip link add docker_gwbridge type bridge; iptables -A DOCKER-BRIDGE -o docker_gwbridge -j DOCKER
        """)
        own_rules.ensure_rules(facts)
        assert _is_open("br-shop", 53), "after a flush, only newer networks have rules"
        _run("""
            for name in docker0 br-shop; do iptables -A DOCKER-BRIDGE -o $name -j DOCKER; done
            iptables -A DOCKER-USER-WAN -i eth0 -p tcp --dport 5432 -j DROP
        """)
        own_rules.ensure_rules(facts)
        assert not own_rules.ensure_rules(facts)
        pairs = product(("eth0", "br-lan", "br-shop"), (53, 6783))
        assert [pair for pair in pairs if _is_open(*pair)] == [
            ("eth0", 6783),
            ("br-lan", 6783),
            ("br-shop", 53),
        ]

    call_in_new_namespace(check)


@pytest.mark.parametrize("backend", BACKENDS)
def test_ipv6_only_networks_of_docker_cannot_reach_the_mesh(backend: str) -> None:
    def check() -> None:
        program = iptables.for_ipv6(backend)
        _run(f"""
            for name in eth0 six0 internal0; do ip link add $name type bridge; done
            {backend} -N DOCKER
            for chain in DOCKER DOCKER-BRIDGE DOCKER-INTERNAL; do {program} -N $chain; done
            {program} -A DOCKER-BRIDGE -o six0 -j DOCKER
            {program} -A DOCKER-INTERNAL ! -i internal0 -o internal0 ! -s fd00:2::/64 -j DROP
        """)
        own_rules.ensure_rules(FirewallFacts(), ipv6=True)
        paths = (PacketPath(name, "fd00:1::1", "fd00:1::2") for name in ("eth0", "six0", "internal0"))
        assert [path.device for path in paths if not probe_ports([("udp", 6783)], path).blocked] == ["eth0"]

    call_in_new_namespace(check)


@pytest.mark.parametrize("backend", BACKENDS)
def test_programs_may_have_only_their_plain_names(backend: str, tmp_path: Path) -> None:
    def check() -> None:
        _run(f"{backend} -N DOCKER")
        assert own_rules.ensure_rules(FirewallFacts())
        assert own_rules.ensure_rules(FirewallFacts(), ipv6=True)
        assert not _is_open("docker0", 6783)
        own_rules.remove_rules()
        assert b"WEAVE" not in _run(f"{backend}-save; {iptables.for_ipv6(backend)}-save")

    for name in ("iptables", "iptables-restore", "ip6tables", "ip6tables-restore"):
        (tmp_path / name).symlink_to(os.path.realpath(shutil.which(backend)))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(tmp_path))
        patch.setattr(binaries, "SYSTEM_PATH", str(tmp_path))
        call_in_new_namespace(check)


@pytest.mark.parametrize("backend", BACKENDS)
def test_subnets_that_embed_ipv4_addresses_need_no_repair(backend: str) -> None:
    subnets = tuple(map(parse_any_cidr, ("::ffff:10.0.0.0/104", "::10.0.0.0/104", "64:ff9b::10.0.0.0/104")))
    exposure = IsolatedExposure("weaveex-1", parse_any_cidr("fd00::1/64"), subnets)
    facts = FirewallFacts(clear_sources=subnets, isolated_exposures=(exposure,))
    program = iptables.for_ipv6(backend)
    assert call_in_new_namespace(lambda: [own_rules.apply_rules(program, facts) for _ in range(2)]) == [
        True,
        False,
    ]
