"""Settings of the data path, and the host network configuration derived from them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.constants import DOCKER_BRIDGE, HTTP_ADDRESS
from weave_cli.base.peer_names import PeerName
from weave_cli.host.devices.wireguard import TunnelSettings
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.network import HostNetworkConfig
from weave_cli.net.addresses import Cidr, is_in_subnets
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.net.overlays import choose_ports
from weave_cli.router.datapath.overlay.device_macs import bridge_mac, overlay_mac
from weave_cli.router.datapath.vxlan.wireguard import is_tunnel_address, tunnel_address

#: How long frames are still sent to a neighbour whose router is gone. It is usually just restarting, and the
#: kernels on both sides keep forwarding without it.
LINGER_S: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DataPathSettings:
    """The configuration of the data path.

    `mesh_port`: for TCP and sleeve. `mtu`: WEAVE_MTU, or None for the underlay's MTU minus 50.

    `clear_sources`: the `--trusted-subnets`, whose hosts may exchange unencrypted frames. Empty if all frames
    are encrypted; None if there is no password.
    """

    name: PeerName
    mesh_port: int
    host: str | None = None
    """The local address for frames of all overlays; None for any address."""
    mtu: int | None = None
    docker_bridge: str = DOCKER_BRIDGE
    linger_s: float = LINGER_S
    control_address: str = HTTP_ADDRESS
    dns_address: str = ""
    """Where weaveDNS will listen, if that is on Docker's bridge."""
    clear_sources: tuple[Cidr, ...] | None
    wants_vxlan: bool = True
    uses_ipv6: bool = False
    """Some hosts of the mesh are known to be connected by IPv6."""
    limit: NetworkLimit = field(default_factory=NetworkLimit)

    def allows_vxlan(self, address: str) -> bool:
        """Whether VXLAN may be used with this IP address: inside the tunnel, or unencrypted."""
        if self.clear_sources is None:
            return True
        if self.tunnel is not None and is_tunnel_address(address):
            return True
        return is_in_subnets(address, self.clear_sources)

    @property
    def vxlan_port(self) -> int:
        return choose_ports(self.mesh_port, self.clear_sources).vxlan

    @property
    def tunnel(self) -> TunnelSettings | None:
        """The WireGuard device, if VXLAN passes through one."""
        udp_port = choose_ports(self.mesh_port, self.clear_sources).wireguard
        if udp_port is None or not self.wants_vxlan:
            return None
        return TunnelSettings(
            address=tunnel_address(self.name),
            udp_port=udp_port,
            is_exclusive=not self.clear_sources,
            vxlan_port=self.vxlan_port,
        )


def make_network_config(settings: DataPathSettings) -> HostNetworkConfig:
    return HostNetworkConfig(
        bridge_mac=bridge_mac(settings.name),
        vxlan_mac=overlay_mac(settings.name),
        udp_port=settings.vxlan_port,
        mtu=settings.mtu,
        firewall=FirewallFacts(
            mesh_port=settings.mesh_port,
            mesh_address=settings.host,
            docker_bridge=settings.docker_bridge,
            control_address=settings.control_address,
            dns_listen_address=settings.dns_address,
            clear_sources=settings.clear_sources,
        ),
        tunnel=settings.tunnel,
        uses_ipv6=settings.uses_ipv6,
        is_limited=bool(settings.limit.names),
    )
