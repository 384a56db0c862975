"""MAC addresses of our own devices, derived from the peer's name so that every peer knows them."""

from __future__ import annotations

import hashlib
from functools import lru_cache
from typing import Final

from weave_cli.base.constants import make_local_mac
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name, pack_peer_name

_GROUP_BIT: Final = 1 << 40


def bridge_mac(name: PeerName) -> str:
    """MAC address of the weave bridge: the peer name, unless that is not a valid device address."""
    if name == UNKNOWN_PEER or name & _GROUP_BIT:
        return _derive(b"weave bridge ", name)
    return format_peer_name(name)


def overlay_mac(name: PeerName) -> str:
    """MAC address of the peer's VXLAN device, the destination of heartbeats."""
    return _derive(b"weave overlay ", name)


def heartbeat_mac(name: PeerName) -> str:
    """Source address of the peer's heartbeats, which no device has.

    Kernels learn this address from heartbeats, which use VXLAN even while the peer's other frames use another
    overlay. They must not learn a real address that way.
    """
    return _derive(b"weave heartbeat ", name)


def isolated_device_macs(name: PeerName, vni: int) -> tuple[str, str]:
    """MAC addresses of an isolated network's bridge and VXLAN device. No frames are sent to them."""
    number = vni.to_bytes(3, "big")
    return _derive(b"weave realm bridge " + number, name), _derive(b"weave realm vxlan " + number, name)


def exposure_mac(name: PeerName, vni: int) -> str:
    """MAC address of the peer's own interface on an isolated network."""
    return _derive(b"weave exposure " + vni.to_bytes(3, "big"), name)


@lru_cache(maxsize=1024)
def _derive(label: bytes, name: PeerName) -> str:
    return make_local_mac(hashlib.sha256(label + pack_peer_name(name)).digest()).hex(":")
