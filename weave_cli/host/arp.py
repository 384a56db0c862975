"""Gratuitous ARP: announces which MAC address an IPv4 address has now. Works in the caller's network
namespace.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from weave_cli.addresses import format_address
from weave_cli.errors import HostProblem
from weave_cli.host.fdb import NDA_DST, TapEntries
from weave_cli.host.netlink import explained, pack_mac
from weave_cli.host.netlink_socket import DELNEIGH, NEIGHBOUR, encode_attributes, request

_ETHERTYPE_ARP: Final = 0x0806
_BROADCAST: Final = b"\xff" * 6
#: Hardware type Ethernet, protocol IPv4, address lengths, and operation "request" (RFC 826).
_ARP_REQUEST: Final = struct.pack(">HHBBH", 1, 0x0800, 6, 4, 1)
_ARP_CACHE: Final = "/proc/thread-self/net/arp"


def announce(device: str, mac: str, addresses: Iterable[int]) -> None:
    """Send the frames through a device, which must be up."""
    source = pack_mac(mac)
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as opened:
        opened.bind((device, _ETHERTYPE_ARP))
        for one in addresses:
            address = one.to_bytes(4, "big")
            body = _ARP_REQUEST + source + address + _BROADCAST + address
            with suppress(OSError):
                opened.send(_BROADCAST + source + struct.pack(">H", _ETHERTYPE_ARP) + body)


def announce_endpoint(mac: str, address: int, *, bridge: str, uplinks: Iterable[str]) -> None:
    """Announce a container that is about to start on this bridge, to all hosts and local containers.

    uplinks: bridge ports that lead to other hosts, where the container may have been before. The bridge
    learns nothing from frames that the host itself sends, so its forwarding entries are corrected here.
    Raises HostProblem or OSError.
    """
    for name in uplinks:
        # There is no TAP device without a router, and while that starts it is not in the bridge yet.
        with suppress(OSError, HostProblem), closing(TapEntries(socket.if_nametoindex(name))) as entries:
            entries.drop([pack_mac(mac)])
    _forget_neighbour(bridge, address, mac)
    announce(bridge, mac, [address])


def _forget_neighbour(device: str, address: int, mac: str) -> None:
    """The host does not receive its own announcement, so remove its outdated ARP entry."""
    text = format_address(address)
    rows = (line.split() for line in Path(_ARP_CACHE).read_text().splitlines()[1:])
    if any(row[0] == text and row[5] == device and row[3] != mac for row in rows):
        entry = NEIGHBOUR.pack(socket.AF_INET, socket.if_nametoindex(device), 0, 0, 0)
        with explained(f"forget the ARP entry of {text}"):
            request(DELNEIGH, entry + encode_attributes({NDA_DST: socket.inet_aton(text)}))
