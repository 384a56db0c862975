"""Overheads, UDP ports and values shared by the overlay logic and the host's devices. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.net.addresses import Cidr, is_ipv6, parse_subnet

#: Outer IPv4, UDP and VXLAN headers, and the inner Ethernet header, in bytes.
VXLAN_OVERHEAD: Final = 50
#: Outer IPv4 and UDP headers, WireGuard's header and its authentication tag, in bytes.
WIREGUARD_OVERHEAD: Final = 60
#: Outer IPv4 and UDP headers, sleeve's own headers, and the inner Ethernet header, in bytes.
SLEEVE_OVERHEAD: Final = 62
#: What encryption adds to a packet of sleeve, in bytes.
SLEEVE_ENCRYPTION_OVERHEAD: Final = 24
#: How many bytes longer the IPv6 header is than the IPv4 header.
IPV6_OVERHEAD: Final = 20
#: Reserved addresses that no real network uses. They appear only inside WireGuard.
TUNNEL_SUBNET: Final = parse_subnet("240.0.0.0/4")
#: The forwarding entries for this address are a VXLAN device's flood list.
FLOOD_MAC: Final = "00:00:00:00:00:00"


class FdbEntry(NamedTuple):
    """Frames for this MAC address are sent to the host with this IP address."""

    mac: str
    address: str


class Forwarding(NamedTuple):
    """The desired forwarding state of a VXLAN device.

    `entries` are the ones that we add. The kernel may keep learned entries that point to a host address in
    `carried`, or whose MAC address is in `heard`. All other learned entries are stale and get removed.
    """

    entries: frozenset[FdbEntry] = frozenset()
    carried: frozenset[str] = frozenset()
    heard: frozenset[str] = frozenset()

    def in_family(self, *, ipv6: bool) -> Forwarding:
        """Return the part for the VXLAN device of one address family."""
        return self._replace(
            entries=frozenset(entry for entry in self.entries if is_ipv6(entry.address) == ipv6)
        )


class TunnelPeer(NamedTuple):
    """A WireGuard peer. `endpoint` is our best guess of where it listens."""

    public_key: bytes
    preshared_key: bytes
    endpoint: tuple[str, int]

    def __repr__(self) -> str:
        """Describe the object without the preshared key, which must not be logged."""
        return f"TunnelPeer(public_key={self.public_key!r}, endpoint={self.endpoint})"


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelPorts:
    """UDP ports of this host's VXLAN devices and of its WireGuard device, if it needs one."""

    vxlan: int
    wireguard: int | None


def choose_ports(mesh_port: int, clear_sources: Sequence[Cidr] | None) -> KernelPorts:
    """Choose the ports. `clear_sources` are the subnets allowed to send unencrypted; None means all.

    Firewalls are expected to allow the port after the mesh port. VXLAN gets it if it is ever used
    unencrypted.
    """
    if clear_sources is None:
        return KernelPorts(vxlan=mesh_port + 1, wireguard=None)
    if clear_sources:
        return KernelPorts(vxlan=mesh_port + 1, wireguard=mesh_port + 2)
    return KernelPorts(vxlan=mesh_port + 2, wireguard=mesh_port + 1)


def list_kernel_ports(mesh_port: int, clear_sources: Sequence[Cidr] | None) -> Sequence[int]:
    """Return the kernel's UDP ports that other hosts must reach. The arguments are as for `choose_ports`."""
    return (mesh_port + 1, mesh_port + 2) if clear_sources else (mesh_port + 1,)


def list_guarded_udp_ports(mesh_port: int) -> Sequence[int]:
    """Return the UDP ports on which some host may take unencrypted frames. Containers must not reach them."""
    return (mesh_port, mesh_port + 1)


def list_closed_ports(
    mesh_port: int, clear_sources: Sequence[Cidr] | None, host: str, *, ipv6: bool
) -> Sequence[int]:
    """Return the kernel's UDP ports that `--host` closes in one family on all addresses except `host`."""
    ports = choose_ports(mesh_port, clear_sources)
    if host == "::" or (host == "0.0.0.0" and not ipv6):
        return ()
    # With trusted subnets, the IPv4 device also sends through the tunnel, so its source address cannot be
    # pinned, and trusted hosts reply to whichever they see. The port is closed to all other hosts anyway.
    keeps_vxlan = bool(clear_sources) and not ipv6 and not is_ipv6(host)
    return sorted(filter(None, (None if keeps_vxlan else ports.vxlan, ports.wireguard)))
