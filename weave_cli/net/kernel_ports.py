"""Which UDP ports the overlays of the kernel have: VXLAN and WireGuard."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from weave_cli.net.addresses import Cidr, is_ipv6


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelPorts:
    """UDP ports of this host's VXLAN devices and of its WireGuard device; None if it needs none."""

    vxlan: int
    wireguard: int | None


def choose_ports(mesh_port: int, clear_sources: Sequence[Cidr] | None) -> KernelPorts:
    """`clear_sources`: networks whose hosts send frames in clear; None for everybody.

    Firewalls let the first port after the mesh's pass. VXLAN has it wherever it is used in clear.
    """
    if clear_sources is None:
        return KernelPorts(vxlan=mesh_port + 1, wireguard=None)
    if clear_sources:
        return KernelPorts(vxlan=mesh_port + 1, wireguard=mesh_port + 2)
    return KernelPorts(vxlan=mesh_port + 2, wireguard=mesh_port + 1)


def list_kernel_ports(mesh_port: int, clear_sources: Sequence[Cidr] | None) -> Sequence[int]:
    """UDP ports of the kernel's overlays that other hosts must reach; arguments as for choose_ports."""
    return (mesh_port + 1, mesh_port + 2) if clear_sources else (mesh_port + 1,)


def list_closed_ports(
    mesh_port: int, clear_sources: Sequence[Cidr] | None, host: str, *, ipv6: bool
) -> Sequence[int]:
    """The kernel's UDP ports that `--host` closes in one family, at all addresses other than `host`."""
    ports = choose_ports(mesh_port, clear_sources)
    if host == "::" or (host == "0.0.0.0" and not ipv6):
        return ()
    # With trusted subnets, the IPv4 device also sends through the tunnel, so its source address cannot be
    # fixed, and trusted hosts reply to the one that they see. The port is closed to all other hosts anyway.
    keeps_vxlan = bool(clear_sources) and not ipv6 and not is_ipv6(host)
    return sorted(filter(None, (None if keeps_vxlan else ports.vxlan, ports.wireguard)))
