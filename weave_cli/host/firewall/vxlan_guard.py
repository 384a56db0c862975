"""Block unencrypted VXLAN on a host with a password, even if the firewall is flushed.

A VXLAN device accepts packets from any sender, and it stays up while the router is stopped. The kernel checks
IPsec policies before it hands a packet to the device, and no firewall tool removes those:

    ip xfrm policy add src TRUSTED proto udp dport PORT dir in action allow priority 2147476783
    ip xfrm policy add             proto udp dport PORT dir in action block priority 2147476784

The policy is added before the device is created, and removed after it is deleted. A `tc` filter on the device
would come too late: by then the kernel has learned the sender's address.

Packets from the WireGuard device are exempt through its `disable_policy` sysctl. The host's own IPsec
policies have lower numbers, and so take precedence. pyroute2 lacks this protocol; see linux/xfrm.h.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Mapping
from typing import Final

from weave_cli.host.netlink.ip_sockets import has_ipv6
from weave_cli.host.netlink.netlink_socket import list_objects, request
from weave_cli.net.addresses import Cidr, Cidr6

_NETLINK_XFRM: Final = 6
_NEW = 0x13
_DELETE = 0x14
_GET = 0x15
_INBOUND: Final = 0
_ALLOW = 0
_BLOCK = 1
#: Indexed by action. They also distinguish our policies from others.
_PRIORITIES: Final = (2147476783, 2147476784)
_UNLIMITED: Final = b"\xff" * 32

#: xfrm_selector: source, destination port and its mask, family, length of the source's prefix, protocol.
_SELECTOR: Final = struct.Struct("=16x16s2sH4xHxBB11x")
#: xfrm_userpolicy_info: selector, limits of bytes and packets, priority, direction, action.
_POLICY: Final = struct.Struct("@56s32s64xI4xBB2x0Q")
#: xfrm_userpolicy_id: selector, direction.
_POLICY_ID: Final = struct.Struct("=56s4xB3x")


def ensure_guard(udp_port: int, trusted: Iterable[Cidr]) -> bool:
    """Accept packets for this port only from these subnets. Returns whether a policy was missing.

    Raises OSError.
    """
    return _reconcile(_describe_policies(udp_port, trusted))


def remove_guard() -> None:
    """Remove our policies. Raises OSError."""
    _reconcile({})


def has_guard(udp_port: int, trusted: Iterable[Cidr]) -> bool:
    """Whether the kernel has all the policies of `ensure_guard`. Raises OSError."""
    return _describe_policies(udp_port, trusted).items() <= _list_policies().items()


def _describe_policies(udp_port: int, trusted: Iterable[Cidr]) -> dict[bytes, int]:
    """Return the wanted actions by selector."""
    allowed = {_select(udp_port, source): _ALLOW for source in trusted if source.BITS == 32 or has_ipv6()}
    any_source = (Cidr(0, 0), Cidr6(0, 0)) if has_ipv6() else (Cidr(0, 0),)
    return {_select(udp_port, source): _BLOCK for source in any_source} | allowed


def _select(udp_port: int, source: Cidr) -> bytes:
    address = source.network.start.to_bytes(source.BITS // 8, "big")
    port = udp_port.to_bytes(2, "big")
    family = socket.AF_INET6 if isinstance(source, Cidr6) else socket.AF_INET
    return _SELECTOR.pack(address, port, 0xFFFF, family, source.prefix_len, socket.IPPROTO_UDP)


def _list_policies() -> dict[bytes, int]:
    listed = map(_POLICY.unpack_from, list_objects(_GET, bytes(_POLICY_ID.size), _NETLINK_XFRM))
    return {selector: action for selector, _, priority, _, action in listed if priority in _PRIORITIES}


def _reconcile(wanted: Mapping[bytes, int]) -> bool:
    """Make our policies match `wanted`, which maps selectors to actions. Returns whether any was added."""
    present = _list_policies()
    for selector, _ in present.items() - wanted.items():
        request(_DELETE, _POLICY_ID.pack(selector, _INBOUND), protocol=_NETLINK_XFRM)
    # Add the allow policies first, so that trusted hosts lose no packets.
    for selector, action in sorted(wanted.items() - present.items(), key=lambda policy: policy[1]):
        added = _POLICY.pack(selector, _UNLIMITED, _PRIORITIES[action], _INBOUND, action)
        request(_NEW, added, protocol=_NETLINK_XFRM)
    return not wanted.items() <= present.items()
