"""The kernel sends events for changes to the chains that jump to our rules."""

from __future__ import annotations

import pytest

from tests.kernel.firewall_watch import is_noticed
from tests.kernel.namespaces import Host, Underlay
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
