"""The rules of an exposed host among those of its operator, on both iptables backends."""

from __future__ import annotations

import select
from dataclasses import replace

import pytest

from tests.kernel.harness.firewall_setup import BACKENDS, CONFIG, add_docker_rules
from tests.kernel.harness.namespaces import call_in, udp_socket
from weave_cli.host.firewall.facts import Exposure, FirewallFacts, IsolatedExposure
from weave_cli.host.firewall.iptables import for_ipv6
from weave_cli.host.firewall.own_rules import remove_rules
from weave_cli.host.network import ensure_network
from weave_cli.net.addresses import parse_any_cidr

SOURCES = tuple(map(parse_any_cidr, ("192.168.1.7/32", "::/0")))
FACTS = FirewallFacts(
    dns_listen_address="172.17.0.1",
    exposures=(Exposure(parse_any_cidr("10.32.0.1/16"), allow_from=(parse_any_cidr("10.205.0.0/16"),)),),
    isolated_exposures=(
        IsolatedExposure("weaveex-000001", parse_any_cidr("10.48.8.2/24"), SOURCES),
        IsolatedExposure("weaveex-000001", parse_any_cidr("fd00::2/64"), SOURCES),
    ),
)


@pytest.mark.parametrize("backend", BACKENDS)
def test_explicit_drops_close_the_automatic_network_but_defaults_do_not(underlay, backend):
    host = underlay.host()
    add_docker_rules(host, backend)
    host.run("sysctl -qw net.ipv4.ip_forward=1")
    underlay.run_in(underlay.router, f"ip route add 10.32.0.0/16 via {host.address}")

    def ensure():
        network = call_in(host.namespace, lambda: ensure_network(replace(CONFIG, firewall=FACTS)))
        assert not network.ipv6_error
        return network.rules_changed

    ensure()
    container = host.container()
    for rule, is_open in {
        f"DOCKER-USER -s {host.gateway} -j DROP": False,
        "DOCKER-USER -j DROP": False,
        f"FORWARD -s {host.gateway} -j DROP": False,
        "FORWARD -j REJECT": True,
    }.items():
        host.run(f"{backend} -w -A {rule}")
        ensure()
        assert not ensure()
        with udp_socket(container, port=5000) as server, udp_socket(underlay.router) as client:
            client.sendto(b"hello", ("10.32.1.1", 5000))
            assert bool(select.select([server], [], [], 5 if is_open else 0.3)[0]) == is_open, rule
        host.run(f"{backend} -w -D {rule}")
    call_in(host.namespace, remove_rules)
    assert "WEAVE" not in host.run(f"{backend}-save") + host.run(f"{for_ipv6(backend)}-save")
