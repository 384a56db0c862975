"""The kernel sends events for changes to the chains that jump to our rules."""

from __future__ import annotations

import pytest

from tests.kernel.firewall_watch import is_noticed
from tests.kernel.namespaces import Host, Underlay, call_in
from weave_cli.host.changes import take_snapshot
from weave_cli.host.devices.wireguard import TUNNEL_TABLE
from weave_cli.host.firewall.iptables import NFT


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
