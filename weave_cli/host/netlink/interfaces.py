"""Quick questions about this namespace's interfaces: their addresses, MTU and state."""

from __future__ import annotations

import fcntl
import socket
import struct
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.names import BRIDGE, DOCKER_GATEWAY_BRIDGE, GUEST_LINK
from weave_cli.host.netlink.messages import Link, dump_addresses, dump_links, explained
from weave_cli.host.netlink.netlink_socket import read_number
from weave_cli.net.addresses import Cidr, Cidr6

# From linux/sockios.h and if.h.
_SIOCGIFFLAGS, _SIOCGIFADDR, _SIOCGIFMTU, _SIOCSIFMTU = 0x8913, 0x8915, 0x8921, 0x8922
_IFF_RUNNING: Final = 0x40


class Interface(NamedTuple):
    """A network device with its IPv4 addresses."""

    name: str
    mac: str
    addresses: tuple[Cidr, ...]
    alias: str = ""
    """A free text of the kernel's."""
    addresses6: tuple[Cidr, ...] = ()
    """Those of IPv6, without link-local ones."""

    @property
    def is_guest(self) -> bool:
        """Whether it puts a container on a network of ours. The user may have chosen its name."""
        return self.name.startswith(GUEST_LINK) or self.alias == GUEST_LINK


def dump_interfaces() -> list[Interface]:
    """All devices of the calling thread's namespace, by index; raises HostError."""
    with explained("list network devices"):
        links, addresses = dump_links(), dump_addresses(with_ipv6=True)

    def select(link: Link, kind: type[Cidr]) -> tuple[Cidr, ...]:
        return tuple(cidr for cidr in addresses.get(link.index, ()) if type(cidr) is kind)

    return [Interface(one.name, one.mac, select(one, Cidr), one.alias, select(one, Cidr6)) for one in links]


def find_dns_address(docker_bridge: str) -> str | None:
    """Address of Docker's bridge; without one, of the gateway bridge or ours (`dockerd --bridge=weave`)."""
    candidates = map(find_interface_address, (docker_bridge, DOCKER_GATEWAY_BRIDGE, BRIDGE))
    return next(filter(None, candidates), None)


def find_interface_address(interface: str) -> str | None:
    """The interface's first IPv4 address, or None."""
    with suppress(OSError):
        return socket.inet_ntoa(_ioctl(_SIOCGIFADDR, interface)[4:8])
    return None


def read_mtu(interface: str) -> int:
    """Raises OSError if the interface does not exist."""
    return read_number(_ioctl(_SIOCGIFMTU, interface))


def set_mtu(interface: str, mtu: int) -> None:
    """Raises OSError."""
    _ioctl(_SIOCSIFMTU, interface, mtu)


def is_running(index: int) -> bool:
    """Whether the device with that index is there and has a carrier."""
    with suppress(OSError):
        return bool(read_number(_ioctl(_SIOCGIFFLAGS, socket.if_indextoname(index))[:2]) & _IFF_RUNNING)
    return False


def _ioctl(command: int, interface: str, value: int = 0) -> bytes:
    """Returns what follows the name in struct ifreq."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as opened:
        return fcntl.ioctl(opened, command, struct.pack("=15sxi20x", interface.encode(), value))[16:]
