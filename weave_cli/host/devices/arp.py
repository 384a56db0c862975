"""Announce the MAC address of an IP address, by gratuitous ARP or neighbour advertisement.

All functions work in the caller's network namespace.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.host_text import read_rows
from weave_cli.host.devices.fdb import TapEntries
from weave_cli.host.netlink.ip_sockets import family_of, pack_ip
from weave_cli.host.netlink.iproute import call_iproute, dump_iproute
from weave_cli.host.netlink.links import kernel_errors, pack_mac
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.net.packets import ETHERTYPE_IPV6, advertise_neighbour

_ETHERTYPE_ARP: Final = 0x0806
_BROADCAST: Final = b"\xff" * 6
_ALL_NODES: Final = bytes.fromhex("333300000001")
#: Hardware type Ethernet, protocol IPv4, address lengths, and operation "request" (RFC 826).
_ARP_REQUEST: Final = struct.pack(">HHBBH", 1, 0x0800, 6, 4, 1)
#: The sender's addresses in an ARP frame.
_SENDER_MAC: Final = slice(22, 28)
_SENDER_ADDRESS: Final = slice(28, 32)
#: More than a socket's buffer holds. A flood of ARP frames must not keep the reader busy.
_MAX_FRAMES: Final = 1024
_ARP_CACHE: Final = "/proc/thread-self/net/arp"


def announce(device: str, mac: str, addresses: Iterable[int]) -> None:
    """Send the announcements through a device, which must be up."""
    source = pack_mac(mac)
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock:
        sock.bind((device, 0))  # the kernel reads the type from each frame
        for address in addresses:
            with suppress(OSError):
                sock.send(_make_announcement(source, address))


class UplinkAnnouncer:
    """Sends announcements to other hosts only. It keeps its socket, because closing one is slow."""

    def __init__(self) -> None:
        """Raises OSError."""
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self._socket.setblocking(False)

    def send(self, mac: str, address: int, uplinks: Iterable[str]) -> None:
        """Send through those of the uplinks that exist and are up, as if the bridge had flooded the frame."""
        _flood(self._socket, _make_announcement(pack_mac(mac), address), uplinks)

    def close(self) -> None:
        self._socket.close()


class AddressProbe:
    """Asks whether another host also has an IPv4 address of our bridge, with an ARP probe (RFC 5227).

    The other host's kernel responds, whichever release runs there, and no ARP cache changes.
    """

    def __init__(self, bridge: str, mac: str, address: int, uplinks: Iterable[str]) -> None:
        """Send the probe. Raises OSError."""
        self._mac = pack_mac(mac)
        self._address = address.to_bytes(4, "big")
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        try:
            self._socket.setblocking(False)
            self._socket.bind((bridge, _ETHERTYPE_ARP))
        except OSError:
            self._socket.close()
            raise
        header = _BROADCAST + self._mac + struct.pack(">H", _ETHERTYPE_ARP)
        unknown = bytes(4 + 6)  # the sender's IP address and the target's MAC address
        _flood(self._socket, header + _ARP_REQUEST + self._mac + unknown + self._address, uplinks)

    def is_answered(self) -> bool:
        """Whether another interface has used the address since the probe was sent. Raises OSError."""
        with suppress(BlockingIOError):
            for _ in range(_MAX_FRAMES):
                frame = self._socket.recv(_SENDER_ADDRESS.stop)
                if frame[_SENDER_ADDRESS] == self._address and frame[_SENDER_MAC] != self._mac:
                    return True
        return False

    def close(self) -> None:
        self._socket.close()


def _flood(sock: socket.socket, frame: bytes, uplinks: Iterable[str]) -> None:
    for name in uplinks:
        with suppress(OSError):
            sock.sendto(frame, (name, int.from_bytes(frame[12:14], "big")))


def _make_announcement(mac: bytes, address: int) -> bytes:
    if is_address6(address):
        return _ALL_NODES + mac + ETHERTYPE_IPV6 + advertise_neighbour(address, mac)
    packed = address.to_bytes(4, "big")
    header = _BROADCAST + mac + struct.pack(">H", _ETHERTYPE_ARP)
    return header + _ARP_REQUEST + mac + packed + _BROADCAST + packed


def is_neighbour_known(ip: str) -> bool:
    """Whether ARP or neighbour discovery has resolved the address. Raises OSError."""
    entries = dump_iproute(lambda netlink: netlink.neigh("dump", family=family_of(ip)))
    return any(
        entry.get_attr("NDA_LLADDR") and pack_ip(entry.get_attr("NDA_DST")) == pack_ip(ip)
        for entry in entries
    )


def announce_endpoint(mac: str, addresses: Sequence[int], *, bridge: str, uplinks: Iterable[str]) -> None:
    """Announce a container that is about to start on this bridge, to all hosts and local containers.

    `uplinks` are the bridge ports to other hosts, where the container may have run before. The bridge does
    not learn from frames that the host itself sends, so its forwarding entries are corrected here. Raises
    HostError or OSError.
    """
    for name in uplinks:
        # The TAP device does not exist without a router, and is not yet in the bridge while the router
        # starts.
        with suppress(OSError, HostError), closing(TapEntries(socket.if_nametoindex(name))) as entries:
            entries.drop([pack_mac(mac)])
    for address in addresses:
        _forget_neighbour(bridge, address, mac)
    announce(bridge, mac, addresses)


def _forget_neighbour(device: str, address: int, mac: str) -> None:
    """Remove the host's outdated neighbour entry, because it does not receive its own announcement."""
    text = format_address(address)
    rows = read_rows(_ARP_CACHE)[1:]
    if is_address6(address) or any(row[0] == text and row[5] == device and row[3] != mac for row in rows):
        index = socket.if_nametoindex(device)
        with kernel_errors(f"remove the neighbour entry for {text}"), suppress(FileNotFoundError):
            call_iproute(lambda netlink: netlink.neigh("del", ifindex=index, dst=text))
