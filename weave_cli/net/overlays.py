"""What the overlays, which decide, and the host's devices, which carry frames, agree on. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

from weave_cli.net.addresses import is_ipv6, parse_subnet

#: Outer IPv4, UDP and VXLAN headers, and the inner Ethernet header, in bytes.
VXLAN_OVERHEAD: Final = 50
#: Outer IPv4 and UDP headers, WireGuard's header and its authentication tag, in bytes.
WIREGUARD_OVERHEAD: Final = 60
#: What the header of IPv6 has more than that of IPv4, in bytes.
IPV6_OVERHEAD: Final = 20
#: Reserved addresses, which no network uses. They never leave a host: they exist inside WireGuard only.
TUNNEL_SUBNET: Final = parse_subnet("240.0.0.0/4")
#: Its forwarding entries say where a VXLAN device floods to.
FLOOD_MAC: Final = "00:00:00:00:00:00"


class FdbEntry(NamedTuple):
    """Frames for this MAC address are sent to the host with this IP address."""

    mac: str
    address: str


class Forwarding(NamedTuple):
    """What the device should have.

    `entries` are the ones that we add. The kernel may keep what it learned about `carried` host addresses,
    and about the MAC addresses `heard` anywhere; anything else it learned is wrong and removed.
    """

    entries: frozenset[FdbEntry] = frozenset()
    carried: frozenset[str] = frozenset()
    heard: frozenset[str] = frozenset()

    def in_family(self, *, ipv6: bool) -> Forwarding:
        """The part for the device of one family."""
        return self._replace(entries=frozenset(one for one in self.entries if is_ipv6(one.address) == ipv6))


class TunnelPeer(NamedTuple):
    """Another host as the WireGuard device needs to know it; `endpoint` is where we guess that it listens."""

    public_key: bytes
    preshared_key: bytes
    endpoint: tuple[str, int]

    def __repr__(self) -> str:
        """Without the preshared key, which must not reach a log."""
        return f"TunnelPeer(public_key={self.public_key!r}, endpoint={self.endpoint})"
