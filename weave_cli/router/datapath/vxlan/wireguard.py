"""Overlay `wireguard`: VXLAN inside the kernel's WireGuard, for connections with a password. No I/O.

Each host has one device, whose address OURS in 240.0.0.0/4 is derived from the peer name. Packets from that
address leave through the device or are rejected:

    ip link add weave-wg type wireguard
    ip address add OURS/32 dev weave-wg
    ip rule add from OURS lookup 0x776576
    ip route add default dev weave-wg table 0x776576
    ip route add unreachable default metric 65535 table 0x776576

Routers exchange their public keys over the control connection, which is authenticated by the password:

    wg set weave-wg peer KEY preshared-key FILE endpoint HOST:6784 allowed-ips THEIRS/32

The rest is overlay `vxlan`, with THEIRS instead of HOST in the forwarding entries. See
docs/protocol/overlay.md#wireguard.
"""

from __future__ import annotations

import hashlib
import hmac
import struct
from dataclasses import dataclass
from typing import Final

from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.net.addresses import format_address, is_ipv6, parse_address
from weave_cli.net.overlays import TUNNEL_SUBNET

#: The control message with our public key. The other sub tags are in heartbeat.py.
SUB_TAG_KEY: Final = 2


KEY_SIZE: Final = 32
_OFFER: Final = struct.Struct(f">H{KEY_SIZE}s")


@dataclass(frozen=True, slots=True)
class KeyOffer:
    """The UDP port of a host's WireGuard device and its public key."""

    udp_port: int
    public_key: bytes


def tunnel_address(name: PeerName) -> str:
    """The peer's address inside the tunnel. Two peers have the same one with a probability of 2^-28."""
    number = int.from_bytes(hashlib.sha256(b"weave tunnel " + pack_peer_name(name)).digest()[:8], "big")
    usable = TUNNEL_SUBNET.usable
    return format_address(usable.start + number % usable.size)


def is_tunnel_address(address: str) -> bool:
    """Whether an IP address is in the range reserved for the tunnel."""
    return not is_ipv6(address) and parse_address(address) in TUNNEL_SUBNET.usable


def derive_preshared_key(session_key: bytes) -> bytes:
    """Derive WireGuard's preshared key from the control connection's key, which only the two ends know.

    This is the expansion step of HKDF (RFC 5869).
    """
    return hmac.digest(session_key, b"weave wireguard preshared key\x01", "sha256")


def encode_offer(offer: KeyOffer) -> bytes:
    """Encode a key offer as the body of a control message."""
    return _OFFER.pack(offer.udp_port, offer.public_key)


def decode_offer(body: bytes) -> KeyOffer | None:
    """Decode a neighbour's key offer.

    None if the body is too short or has no port. Additional bytes are ignored.
    """
    if len(body) < _OFFER.size:
        return None
    udp_port, public_key = _OFFER.unpack_from(body)
    return KeyOffer(udp_port, public_key) if udp_port else None
