"""Host network settings and Docker's rules, for tests of the firewall."""

from __future__ import annotations

from tests.kernel.harness.namespaces import Host
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import LEGACY, NFT
from weave_cli.host.network import HostNetworkConfig

CONFIG = HostNetworkConfig(
    bridge_mac="7a:00:00:00:00:01",
    vxlan_mac="0a:00:00:00:00:01",
    udp_port=6784,
    mtu=None,
    firewall=FirewallFacts(),
)
BACKENDS = [NFT, LEGACY]


def add_docker_rules(host: Host, backend: str, chains: tuple[str, ...] = ("DOCKER-USER",)) -> None:
    """Insert jumps at the top of FORWARD as Docker does, with the last chain topmost."""
    for chain in chains:
        host.run(f"{backend} -w -N {chain}")
        host.run(f"{backend} -w -I FORWARD -j {chain}")
    host.run(f"{backend} -w -P FORWARD DROP")
