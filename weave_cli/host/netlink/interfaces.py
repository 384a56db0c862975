"""Fast queries for the addresses, MTU and state of interfaces in the current namespace.

They use `ioctl`, so that a process need not load pyroute2 for a single query.
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from array import array
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.host.netlink.netlink_socket import read_number

# From linux/sockios.h, ethtool.h and if.h.
_SIOCGIFFLAGS = 0x8913
_SIOCGIFADDR = 0x8915
_SIOCGIFMTU = 0x8921
_SIOCSIFMTU = 0x8922
_SIOCETHTOOL = 0x8946
_ETHTOOL_STXCSUM = 0x17
_ETHTOOL_SSG = 0x19
_IFF_RUNNING: Final = 0x40


def find_dns_address(docker_bridge: str) -> str | None:
    """Return the address of Docker's bridge, else the gateway bridge or ours (`dockerd --bridge=weave`)."""
    candidates = map(find_interface_address, (docker_bridge, DOCKER_GATEWAY_BRIDGE, BRIDGE))
    return next(filter(None, candidates), None)


def find_interface_address(interface: str) -> str | None:
    """Return the interface's first IPv4 address, or None."""
    with suppress(OSError):
        return socket.inet_ntoa(_ioctl(_SIOCGIFADDR, interface)[4:8])
    return None


def read_mtu(interface: str) -> int:
    """Return the MTU of an interface. Raises OSError if the interface does not exist."""
    return read_number(_ioctl(_SIOCGIFMTU, interface))


def set_mtu(interface: str, mtu: int) -> None:
    """Set the MTU of an interface. Raises OSError."""
    _ioctl(_SIOCSIFMTU, interface, mtu)


def disable_transmit_offloads(interface: str) -> None:
    """Turn off scatter-gather and checksum offload, like `ethtool -K sg off tx off`. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for command in (_ETHTOOL_SSG, _ETHTOOL_STXCSUM):
            value = array("I", (command, 0))  # struct ethtool_value
            request = struct.pack("15sxP16x", os.fsencode(interface), value.buffer_info()[0])
            fcntl.ioctl(sock, _SIOCETHTOOL, request)


def is_running(index: int) -> bool:
    """Whether the device with this index exists and has a carrier."""
    with suppress(OSError):
        return bool(read_number(_ioctl(_SIOCGIFFLAGS, socket.if_indextoname(index))[:2]) & _IFF_RUNNING)
    return False


def _ioctl(command: int, interface: str, value: int = 0) -> bytes:
    """Return the part of struct ifreq after the name."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        return fcntl.ioctl(sock, command, struct.pack("=15sxi20x", os.fsencode(interface), value))[16:]
