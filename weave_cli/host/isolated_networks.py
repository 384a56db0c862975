"""Bridge and VXLAN device of each isolated network on this host; tap.py creates the TAP device.

The host has no address in an isolated network, and does not answer ARP there. The bridge's alias holds the
key of its network, so that a restarted router recognizes it.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from weave_cli.contracts.isolated_networks import IsolatedNetwork, parse_bridge_name
from weave_cli.errors import HostProblem
from weave_cli.host.bridge import ensure_bridge
from weave_cli.host.bridge_ports import find_port_mtu
from weave_cli.host.netlink import changing, find_link, list_links, remove_link
from weave_cli.host.sysctls import set_sysctls
from weave_cli.host.vxlan import ensure_vxlan
from weave_cli.host.wireguard import TunnelSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class PresentNetwork:
    """An isolated network on this host; guests: number of containers on its bridge."""

    network: IsolatedNetwork
    guests: int


def ensure_isolated_network(
    network: IsolatedNetwork,
    macs: tuple[str, str],
    mtu: int,
    udp_port: int,
    tunnel: TunnelSettings | None = None,
) -> bool:
    """Create bridge and VXLAN device; returns False if they already exist.

    macs: those of bridge and VXLAN device. tunnel: as for ensure_vxlan. Raises HostProblem if another network
    has the same number here.
    """
    bridge = find_link(network.bridge)
    had_device = find_link(network.vxlan) is not None
    key = "" if bridge is None else bridge.alias
    if key not in ("", network.key):
        raise HostProblem(
            f"network {network.key} would have the same number {network.vni:06x} as network {key}",
            hint="Remove one of them and make it again: it gets another id, and so another number.",
        )
    index = ensure_bridge(macs[0], mtu, name=network.bridge).index
    if key != network.key:
        with changing(f"name the bridge {network.bridge}") as netlink:
            netlink.link("set", index=index, ifalias=network.key)
    ensure_vxlan(
        macs[1],
        find_port_mtu(network.bridge, mtu),
        udp_port,
        name=network.vxlan,
        bridge=network.bridge,
        vni=network.vni,
        tunnel=tunnel,
    )
    ensure_isolated_sysctls(network)
    return bridge is not None and had_device


def list_isolated_networks() -> list[PresentNetwork]:
    """Isolated networks of this host, by number; ignores incomplete ones, which have no key yet."""
    links = list_links()
    found = []
    for link in links:
        vni = parse_bridge_name(link.name) if link.kind == "bridge" else None
        if vni is not None and link.alias:
            guests = sum(port.master == link.index and port.kind == "veth" for port in links)
            found.append(PresentNetwork(network=IsolatedNetwork(vni, link.alias), guests=guests))
    return sorted(found, key=lambda one: one.network)


def remove_isolated_network(network: IsolatedNetwork) -> bool:
    """Remove the devices; returns False if containers use the bridge, or if there are none."""
    bridge = find_link(network.bridge)
    if bridge is None:
        return False
    if any(link.master == bridge.index and link.kind == "veth" for link in list_links()):
        return False
    vxlan = find_link(network.vxlan)
    if vxlan is not None:
        remove_link(vxlan.name)
    return remove_link(bridge.name)


def ensure_isolated_sysctls(network: IsolatedNetwork, *, root: Path | None = None) -> list[str]:
    """Set sysctls that keep the host out of the network; returns those that were refused."""
    wanted = {
        f"ipv6/conf/{device}/disable_ipv6": "1" for device in (network.bridge, network.vxlan, network.tap)
    }
    # Do not answer ARP for the host's addresses, so that containers cannot find them out.
    wanted[f"ipv4/conf/{network.bridge}/arp_ignore"] = "8"
    wanted[f"ipv4/conf/{network.bridge}/forwarding"] = "0"
    return set_sysctls(wanted, root=root)
