"""The kernel sends events for changes to the chains that jump to our rules."""

from __future__ import annotations

import pytest

from tests.kernel.harness.firewall_watch import is_noticed
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.host.changes import take_snapshot
from weave_cli.host.devices.wireguard import TUNNEL_TABLE
from weave_cli.host.firewall.chains import removable_chains
from weave_cli.host.firewall.iptables import NFT
from weave_cli.host.firewall.placement import Position
from weave_cli.host.firewall.rules import UNORDERED_TABLES


@pytest.fixture
def host(underlay: Underlay) -> Host:
    return underlay.host()


@pytest.mark.parametrize(
    ("change", "concerns_us"),
    [
        ("-A FORWARD -s 10.9.9.9 -j DROP", True),
        ("-I INPUT -j ACCEPT", True),
        ("-F", True),
        ("-A OUTPUT -j ACCEPT", False),
        ("-A DOCKER-FORWARD -j ACCEPT", False),
    ],
)
def test_only_relevant_changes_are_noticed(host: Host, change: str, concerns_us: bool) -> None:
    for chain in ("-N WEAVE-FORWARD", "-N DOCKER-FORWARD", "-A FORWARD -j WEAVE-FORWARD"):
        host.run(f"{NFT} -w {chain}")

    assert is_noticed(host, lambda: host.run(f"{NFT} -w {change}")) == concerns_us


@pytest.mark.parametrize(
    ("change", "is_checked"),
    [
        ("-t raw -A PREROUTING -d 172.17.0.2 ! -i docker0 -j DROP", False),
        ("-A DOCKER -d 172.17.0.2 -j ACCEPT", False),
        ("-t raw -D PREROUTING -j WEAVE-NOTRACK", True),
        ("-t raw -F PREROUTING", True),
        ("-t raw -A WEAVE-NOTRACK -j DROP", True),
        ("-I OUTPUT -j ACCEPT", True),
    ],
)
def test_the_rules_for_a_container_cause_no_full_check(host: Host, change: str, is_checked: bool) -> None:
    for command in ("-N DOCKER", "-t raw -N WEAVE-NOTRACK", "-t raw -A PREROUTING -j WEAVE-NOTRACK"):
        host.run(f"{NFT} -w {command}")

    assert is_noticed(host, lambda: host.run(f"{NFT} -w {change}"), is_urgent=False) == is_checked


def test_the_order_of_our_jumps_is_free_in_the_tables_that_are_not_watched() -> None:
    jumps = [chain for chain in removable_chains() if chain.entered_from and chain.table in UNORDERED_TABLES]
    ordered = {chain.name for chain in jumps if chain.position is not Position.ANYWHERE}
    assert ordered == {"WEAVE-DNS", "WEAVE-DNS-OUT"}  # these need only precede the jumps that Docker appends


def test_a_tunnel_that_was_briefly_down_is_noticed(host: Host) -> None:
    host.run("ip link add weave-wg type veth peer name far-end")
    host.run("ip link set weave-wg addrgenmode none up")
    host.run(f"ip route add default dev weave-wg table {TUNNEL_TABLE}")
    before = call_in(host.namespace, take_snapshot)
    host.run("ip route add default dev weave-wg table 1000")
    assert call_in(host.namespace, take_snapshot) == before
    host.run("ip link set weave-wg down")
    host.run("ip link set weave-wg up")
    assert call_in(host.namespace, take_snapshot) != before
