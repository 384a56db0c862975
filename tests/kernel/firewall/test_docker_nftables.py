"""Docker with `firewall-backend` nftables keeps its rules in its own table instead of iptables."""

from __future__ import annotations

import pytest

from tests.kernel.harness.firewall_watch import is_noticed
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import NFT, list_rules
from weave_cli.host.firewall.nftables import has_foreign_filter, list_base_chains
from weave_cli.host.firewall.own_rules import ensure_rules


@pytest.fixture
def host(underlay: Underlay) -> Host:
    host = underlay.host()
    add_chain(host, "filter-FORWARD", hook="forward", policy=1)
    return host


def add_chain(host: Host, name: str, **options: object) -> None:
    """Add a chain to Docker's table, creating the table if necessary."""

    def add() -> None:
        from pyroute2.nftables.main import NFTables

        with NFTables(nfgen_family=2) as nft:
            nft.begin()
            nft.table("add", name="docker-bridges")
            nft.chain("add", table="docker-bridges", name=name, **options)
            nft.commit()

    call_in(host.namespace, add)


def add_network(host: Host, bridge: str) -> None:
    """Imitate `docker network create -o com.docker.network.bridge.name=BRIDGE`."""
    host.run(f"ip link add {bridge} type bridge")
    for direction in ("in", "out"):
        add_chain(host, f"filter-forward-{direction}__{bridge}")


def test_containers_on_a_bridge_of_any_name_cannot_reach_the_mesh(host: Host) -> None:
    add_network(host, "shop0")
    assert call_in(host.namespace, lambda: ensure_rules(FirewallFacts()))
    rules = call_in(host.namespace, lambda: list_rules(NFT))
    assert "-A WEAVE-FROM-CONTAINERS -i shop0 -j WEAVE-MESH-PORTS" in rules


def test_new_network_is_noticed_immediately(host: Host) -> None:
    assert is_noticed(host, lambda: add_network(host, "shop0"))


def test_dockers_table_is_not_a_foreign_firewall(host: Host) -> None:
    """Otherwise each launch would spend a second probing it, and doctor would need nft."""
    assert call_in(host.namespace, list_base_chains) == []
    assert not call_in(host.namespace, has_foreign_filter)
