"""The netlink requests that connect and disconnect a container, encoded without pyroute2.

Plugin and proxy usually need no others, which saves each of them the 9 MB that importing pyroute2 takes.
Connecting a container also takes 2 ms of CPU time instead of 9. Use pyroute2 for any other change. All
functions raise OSError.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from weave_cli.host.netlink.netlink_socket import (
    ADDRESS,
    CREATE,
    DELLINK,
    EXCLUSIVE,
    GETROUTE,
    LINK,
    NESTED,
    NEWLINK,
    ROUTE,
    encode_attributes,
    list_objects,
    read_attributes,
    request,
)
from weave_cli.net.addresses import Cidr, Cidr6

# From linux/rtnetlink.h, if_link.h, if_addr.h, veth.h and if.h.
_NEWADDR = 20
_NEWROUTE = 24
_IFLA_ADDRESS = 1
_IFLA_IFNAME = 3
_IFLA_MTU = 4
_IFLA_MASTER = 10
_IFLA_LINKINFO = 18
_IFLA_NET_NS_PID = 19
_IFLA_IFALIAS = 20
_INFO_KIND = 1
_INFO_DATA = 2
_INFO_SLAVE_DATA = 5
_VETH_INFO_PEER = 1
_BR_NF_CALL_IPTABLES = 36
_BR_NF_CALL_IP6TABLES = 37
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_F_NODAD = 2
_RTA_DST = 1
_RTA_OIF = 4
_MAIN_TABLE = 254
_PROTOCOL_BOOT = 3
_SCOPE_LINK = 253
_UNICAST = 1
_IFF_UP: Final = 1


class PortOption(IntEnum):
    """The options of a bridge port: IFLA_BRPORT_* in linux/if_link.h."""

    STATE = 1
    MODE = 4
    LEARNING = 8
    UNICAST_FLOOD = 9
    FLUSH = 24
    MULTICAST_ROUTER = 25
    GROUP_FWD_MASK = 31
    ISOLATED = 33


#: The options whose values are not one byte long.
_OPTION_SIZES: Final = {PortOption.FLUSH: 0, PortOption.GROUP_FWD_MASK: 2}


def create_pair(host_name: str, guest_name: str, *, master: int, mtu: int, mac: bytes) -> None:
    """Create a veth pair whose host end is up and in a bridge. `mac` is for the guest end."""
    guest = _encode_link({_IFLA_IFNAME: guest_name, _IFLA_MTU: mtu, _IFLA_ADDRESS: mac})
    peer = encode_attributes({_VETH_INFO_PEER | NESTED: guest})
    info = encode_attributes({_INFO_KIND: "veth", _INFO_DATA | NESTED: peer})
    host = _encode_link(
        {_IFLA_IFNAME: host_name, _IFLA_MTU: mtu, _IFLA_MASTER: master, _IFLA_LINKINFO | NESTED: info},
        flags=_IFF_UP,
    )
    request(NEWLINK, host, CREATE | EXCLUSIVE)


def set_port(index: int, options: Mapping[PortOption, int]) -> None:
    """Set options of a bridge port, like `bridge link set`."""
    sizes = {option: _OPTION_SIZES.get(option, 1) for option in options}
    data = encode_attributes(
        {
            option: options[option].to_bytes(size, sys.byteorder) if size else b""
            for option, size in sizes.items()
        }
    )
    info = encode_attributes({_INFO_SLAVE_DATA | NESTED: data})
    request(NEWLINK, _encode_link({_IFLA_LINKINFO | NESTED: info}, index))


def filter_bridge(index: int) -> None:
    """Make br_netfilter pass this bridge's packets to the firewall, whatever its sysctls say."""
    data = encode_attributes({_BR_NF_CALL_IPTABLES: b"\1", _BR_NF_CALL_IP6TABLES: b"\1"})
    info = encode_attributes({_INFO_KIND: "bridge", _INFO_DATA | NESTED: data})
    request(NEWLINK, _encode_link({_IFLA_LINKINFO | NESTED: info}, index))


def move_link(index: int, pid: int, name: str) -> None:
    """Move a device into a process's network namespace, and rename it."""
    request(NEWLINK, _encode_link({_IFLA_NET_NS_PID: pid, _IFLA_IFNAME: name}, index))


def set_alias(name: str, alias: str) -> None:
    request(NEWLINK, _encode_link({_IFLA_IFNAME: name, _IFLA_IFALIAS: alias.encode()}))


def bring_up(index: int) -> None:
    request(NEWLINK, _encode_link({}, index, _IFF_UP))


def delete_link(index: int) -> None:
    request(DELLINK, _encode_link({}, index))


def create_address(index: int, cidr: Cidr) -> None:
    # Our addresses are unique, so skip duplicate address detection, which takes a second.
    family, flags = (socket.AF_INET6, _IFA_F_NODAD) if isinstance(cidr, Cidr6) else (socket.AF_INET, 0)
    packed = cidr.address.to_bytes(cidr.BITS // 8, "big")
    attributes = encode_attributes({_IFA_LOCAL: packed, _IFA_ADDRESS: packed})
    request(_NEWADDR, ADDRESS.pack(family, cidr.prefix_len, flags, 0, index) + attributes, CREATE | EXCLUSIVE)


def ensure_device_route(destination: Cidr, index: int) -> None:
    """Route an IPv4 subnet through a device, unless it already has a route."""
    packed = destination.address.to_bytes(4, "big")
    length = destination.prefix_len
    for body in list_objects(GETROUTE, ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0)):
        if (read_attributes(body[ROUTE.size :]).get(_RTA_DST), ROUTE.unpack_from(body)[1]) == (
            packed,
            length,
        ):
            return
    # `ip route` omits the protocol `boot`, so the line matches what scripts expect from Weave Net.
    header = ROUTE.pack(socket.AF_INET, length, _MAIN_TABLE, _PROTOCOL_BOOT, _SCOPE_LINK, _UNICAST)
    request(_NEWROUTE, header + encode_attributes({_RTA_DST: packed, _RTA_OIF: index}), CREATE | EXCLUSIVE)


def _encode_link(attributes: Mapping[int, bytes | str | int], index: int = 0, flags: int = 0) -> bytes:
    return LINK.pack(0, 0, index, flags, flags) + encode_attributes(attributes)
