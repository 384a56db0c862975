"""Which settings cut containers off from the outside, and which an operator has chosen on purpose."""

from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.kernel.firewall.test_doctor_firewall_fixes import shell
from tests.kernel.harness.firewall_setup import BACKENDS
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.lab.helpers.firewalls import find_nft
from weave_cli.host.firewall.iptables import NFT, for_ipv6
from weave_cli.local.gateway_egress import list_egress_faults

pytestmark = pytest.mark.kernel

_NO_NAT = {"com.docker.network.bridge.enable_ip_masquerade": "false"}
_SUBNETS = ("172.18.0.0/16", "fd00:18::/64")


def _prepare(underlay: Underlay, backend: str) -> Host:
    """Set a host up as Docker does."""
    host = underlay.host()
    shell(host, "ip link add docker_gwbridge up type bridge; ip -6 route add default dev docker_gwbridge")
    shell(host, "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for program, subnet in zip((backend, for_ipv6(backend)), _SUBNETS, strict=True):
        shell(host, f"{program} -t nat -N DOCKER")
        shell(host, f"{program} -t nat -A POSTROUTING -s {subnet} ! -o docker_gwbridge -j MASQUERADE")
    return host


def _list_faults(host: Host, *, default: Any = None, is_used: bool = True, **bridge: Any) -> list[str]:
    """default: the options of Docker's default bridge. bridge: fields of docker_gwbridge."""
    engine = FakeEngine()
    engine.add_network_row("bridge", "bridge", options=default)
    engine.add_network_row("docker_gwbridge", "bridge", config=[{"Subnet": subnet} for subnet in _SUBNETS])
    engine.network_rows[-1] |= {"EnableIPv6": True, **bridge}
    engine.attached["docker_gwbridge"] = {"id": "web"} if is_used else {}
    return call_in(host.namespace, lambda: list(list_egress_faults(engine.client)))


def test_forwarding(underlay: Underlay) -> None:
    host = _prepare(underlay, NFT)
    assert _list_faults(host) == []
    shell(host, "sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0")
    assert _list_faults(host) == _list_faults(host, default=_NO_NAT) == ["forwarding", "forwarding6"]
    assert _list_faults(host, EnableIPv6=False) == ["forwarding"]
    assert _list_faults(host, is_used=False) == _list_faults(host, Internal=True) == []
    shell(host, "sysctl -w net.ipv4.conf.docker_gwbridge.forwarding=1; ip -6 route del default")
    assert _list_faults(host) == []


@pytest.mark.parametrize("backend", BACKENDS)
def test_nat(underlay: Underlay, backend: str) -> None:
    host = _prepare(underlay, backend)
    backend6 = for_ipv6(backend)
    assert _list_faults(host) == []
    shell(host, f"{backend} -t nat -F POSTROUTING; {backend6} -t nat -F POSTROUTING")
    for rule in (
        "-s 172.17.0.0/16 ! -o docker0",
        "-o docker_gwbridge -m addrtype --src-type LOCAL",
        "-s 172.18.0.2 -d 172.18.0.2 -p tcp --dport 80",  # of a port that was published after the flush
    ):
        shell(host, f"{backend} -t nat -A POSTROUTING {rule} -j MASQUERADE")
    assert _list_faults(host) == ["nat", "nat6"]

    assert _list_faults(host, default=_NO_NAT) == [], "Docker runs with iptables or ip-masq off"
    assert _list_faults(host, Options=_NO_NAT) == []
    assert _list_faults(host, Options={"com.docker.network.bridge.gateway_mode_ipv6": "routed"}) == ["nat"]
    shell(host, f"{backend6} -t nat -X DOCKER")
    assert _list_faults(host) == ["nat"], "Docker runs with ip6tables off"
    own_rule = "-s 172.16.0.0/12 ! -d 10.0.0.0/8 -o eth0 -j SNAT --to-source 192.0.2.1"
    shell(host, f"{backend} -t nat -A POSTROUTING {own_rule}")
    assert _list_faults(host) == [], "the operator has a rule of their own"


def test_dockers_nftables_backend_needs_no_iptables_rule(underlay: Underlay) -> None:
    host = _prepare(underlay, NFT)
    shell(host, f"{find_nft()} flush ruleset")
    assert _list_faults(host) == ["nat"]
    shell(host, f"{find_nft()} 'add table ip docker-bridges; add chain ip docker-bridges nat-POSTROUTING'")
    assert _list_faults(host) == []
