"""Read and change network devices and their addresses, like `ip link` and `ip address`.

Changes go through pyroute2, except those in endpoint_requests.py.
Links and addresses are decoded here, because weaveDNS reads them while a client
waits, and pyroute2 takes 15 to 20 times as long. Unless a function says otherwise, errors are HostErrors that
name the failed action.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.base.constants import GUEST_LINK
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.netlink.endpoint_requests import PortOption, bring_up, create_address, delete_link
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.netlink_socket import (
    ADDRESS,
    GETADDR,
    GETLINK,
    LINK,
    encode_attributes,
    list_objects,
    read_attributes,
    read_number,
    read_text,
    request,
)
from weave_cli.net.addresses import Cidr, Cidr6, format_address

# From linux/if_link.h, if_addr.h and if.h.
_IFLA_ADDRESS = 1
_IFLA_IFNAME = 3
_IFLA_MTU = 4
_IFLA_MASTER = 10
_IFLA_LINKINFO = 18
_IFLA_IFALIAS = 20
_IFLA_LINK = 5
_IFLA_OPERSTATE = 16
_IFLA_EXT_MASK = 29
_IFLA_PROMISCUITY = 30
_IFLA_LINK_NETNSID = 37
_IFLA_TARGET_NETNSID: Final = 46
_IFLA_INFO_KIND = 1
_IFLA_INFO_SLAVE_DATA = 5
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_TARGET_NETNSID = 10
_SCOPE_GLOBAL: Final = 0
_IFF_UP = 1
_IF_OPER_UP = 6
_SKIP_STATISTICS = 8

NEEDS_ROOT: Final = "This needs CAP_NET_ADMIN in the host's network namespace. Run it as root."

#: Advice for errors that the user can fix.
_HINTS = {
    errno.EPERM: NEEDS_ROOT,
    errno.EOPNOTSUPP: "The kernel does not support this device type. Load its module, or use another kernel.",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A network device. `kind` is None for physical devices and loopback. `master` is its bridge's index."""

    index: int
    name: str
    kind: str | None
    mac: str
    mtu: int
    is_up: bool
    master: int | None
    has_carrier: bool = False
    is_promiscuous: bool = False
    alias: str = ""
    """The free-form `ifalias`."""
    namespace: int | None = None
    """The ID of the namespace that holds the other end of a veth pair; None for this namespace."""
    peer: int = 0
    """The index of the other end in its namespace."""
    port_options: bytes = b""
    """The IFLA_BRPORT_* attributes of a bridge port."""

    @property
    def is_guest(self) -> bool:
        """Whether it is a bridge port that leads to containers, virtual machines or other networks."""
        return bool(self.master) and not self.name.startswith("weave")

    def get_port_option(self, option: PortOption) -> int | None:
        """Return an option of this bridge port; None if it is no port or the kernel lacks the option."""
        value = read_attributes(self.port_options).get(option)
        return None if value is None else int.from_bytes(value, sys.byteorder)


class Interface(NamedTuple):
    """A network device with its IPv4 addresses."""

    name: str
    mac: str
    addresses: tuple[Cidr, ...]
    alias: str = ""
    """The free-form `ifalias`."""
    addresses6: tuple[Cidr, ...] = ()
    """IPv6 addresses, except link-local ones."""

    @property
    def is_guest(self) -> bool:
        """Whether it attaches a container to a weave network. The user may have chosen its name."""
        return self.name.startswith(GUEST_LINK) or self.alias == GUEST_LINK


@contextmanager
def kernel_errors(action: str, overrides: Mapping[int, HostError | None] | None = None) -> Iterator[None]:
    """Translate kernel errors into HostError, with the message "cannot `action`".

    `overrides` maps an errno to the error to raise instead, or to None to ignore it.
    """
    try:
        yield
    except OSError as error:
        code = error.errno or errno.ETIMEDOUT
        if (translated := (overrides or {}).get(code, kernel_error(action, code))) is not None:
            raise translated from error


def kernel_error(action: str, code: int) -> HostError:
    """Return the HostError for an errno."""
    return HostError(f"cannot {action}: {os.strerror(code)}", hint=_HINTS.get(code), code=Code.KERNEL)


def find_link(name: str) -> Link | None:
    link = None
    with kernel_errors(f"read network device {name}", {errno.ENODEV: None}):
        link = parse_link(request(GETLINK, _encode_query({_IFLA_IFNAME: name})))
    return link


def find_link_by_index(index: int) -> Link | None:
    link = None
    with kernel_errors(f"read network device {index}", {errno.ENODEV: None}):
        link = parse_link(request(GETLINK, LINK.pack(0, 0, index, 0, 0)))
    return link


def find_peer_link(link: Link) -> Link | None:
    """Return the other end of a veth pair; None unless it is in another namespace that can be read."""
    peer = None
    if link.namespace is not None and link.peer:
        query = LINK.pack(0, 0, link.peer, 0, 0) + encode_attributes({_IFLA_TARGET_NETNSID: link.namespace})
        ignored = dict.fromkeys((errno.ENODEV, errno.EINVAL, errno.EACCES))
        with kernel_errors(f"read the other end of {link.name}", ignored):
            peer = parse_link(request(GETLINK, query))
    # Linux before 4.15 ignores the namespace, and returns a device of the host.
    return peer if peer and peer.peer == link.index else None


def get_link(name: str) -> Link:
    """Return the device. Raises HostError if it does not exist."""
    link = find_link(name)
    if link is None:
        raise HostError(f"network device {name} not present", code=Code.BRIDGE_MISSING)
    return link


def list_links() -> list[Link]:
    with kernel_errors("list network devices"):
        return dump_links(must_be_consistent=True)


def list_ports(bridge: Link) -> list[Link]:
    """Return the bridge's ports. The kernel selects them, so other devices cost nothing."""
    with kernel_errors(f"list the ports of {bridge.name}"):
        return dump_links(must_be_consistent=True, master=bridge.index)


def dump_links(*, must_be_consistent: bool = False, master: int = 0) -> list[Link]:
    """Return all devices, or those with this master, ordered by index. Raises OSError."""
    query = _encode_query({_IFLA_EXT_MASK: _SKIP_STATISTICS, _IFLA_MASTER: master})
    bodies = list_objects(GETLINK, query, must_be_consistent=must_be_consistent)
    return sorted(map(parse_link, bodies), key=lambda link: link.index)


def create_link(name: str, kind: str, **settings: object) -> None:
    """Create a device, like `ip link add`. `settings` are arguments of `IPRoute.link`. Raises OSError."""
    call_iproute(lambda netlink: netlink.link("add", ifname=name, kind=kind, **settings))


def change_link(index: int, **settings: object) -> None:
    """Change a device in one request. `settings` are arguments of `IPRoute.link`. Raises OSError."""
    call_iproute(lambda netlink: netlink.link("set", index=index, **settings))


def set_link(
    link: Link,
    action: str,
    *,
    mac: str | None = None,
    mtu: int | None = None,
    master: int | None = None,
    alias: str | None = None,
    up: bool = False,
) -> None:
    """Apply the settings that differ, one at a time, like `ip link set`."""
    with kernel_errors(action):
        for setting, wanted, present in (
            ("address", mac, link.mac),
            ("mtu", mtu, link.mtu),
            ("master", master, link.master),
            ("ifalias", alias, link.alias),
        ):
            if wanted is not None and wanted != present:
                change_link(link.index, **{setting: wanted})
        if up and not link.is_up:
            bring_up(link.index)


def bring_up_on_port(link: Link, description: str, udp_port: int) -> None:
    """Bring up a VXLAN or WireGuard device, which binds its UDP port. `description` is for messages."""
    in_use = HostError(
        f"UDP port {udp_port} is already in use, so {description} cannot use it",
        hint=f"Find the process with `ss -lunp sport = {udp_port}` and stop it, or choose another port.",
        code=Code.KERNEL,
    )
    if not link.is_up:
        with kernel_errors(f"bring up {description}", {errno.EADDRINUSE: in_use}):
            bring_up(link.index)


def remove_link(name: str) -> bool:
    """Delete a device, or both ends of a veth pair. Returns False if it does not exist."""
    if link := find_link(name):
        with kernel_errors(f"delete network device {name}", {errno.ENODEV: None}):
            delete_link(link.index)
            return True
    return False


def _encode_query(attributes: Mapping[int, str | int]) -> bytes:
    return bytes(LINK.size) + encode_attributes(attributes)


def parse_link(body: bytes) -> Link:
    _, _, index, flags, _ = LINK.unpack_from(body)
    attributes = read_attributes(body[LINK.size :])
    info = read_attributes(attributes.get(_IFLA_LINKINFO, b""))
    return Link(
        index=index,
        name=read_text(attributes.get(_IFLA_IFNAME)),
        kind=read_text(info.get(_IFLA_INFO_KIND)) or None,
        mac=attributes.get(_IFLA_ADDRESS, b"").hex(":"),
        mtu=read_number(attributes.get(_IFLA_MTU)),
        is_up=bool(flags & _IFF_UP),
        master=read_number(attributes.get(_IFLA_MASTER)) or None,
        has_carrier=read_number(attributes.get(_IFLA_OPERSTATE)) == _IF_OPER_UP,
        is_promiscuous=read_number(attributes.get(_IFLA_PROMISCUITY)) > 0,
        alias=read_text(attributes.get(_IFLA_IFALIAS)),
        namespace=read_number(attributes[_IFLA_LINK_NETNSID]) if _IFLA_LINK_NETNSID in attributes else None,
        peer=read_number(attributes.get(_IFLA_LINK)),
        port_options=info.get(_IFLA_INFO_SLAVE_DATA, b""),
    )


def pack_mac(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


def dump_addresses(namespace: int | None = None, *, with_ipv6: bool = False) -> dict[int, list[Cidr]]:
    """Return addresses by device index. `namespace` is an ID as in Link. Raises OSError.

    `with_ipv6` appends IPv6 addresses, except link-local ones.
    """
    target = b"" if namespace is None else encode_attributes({_IFA_TARGET_NETNSID: namespace})
    addresses: dict[int, list[Cidr]] = {}
    query = ADDRESS.pack(socket.AF_UNSPEC if with_ipv6 else socket.AF_INET, 0, 0, 0, 0) + target
    for body in list_objects(GETADDR, query, is_strict=bool(target)):
        family, prefix_len, _, scope, index = ADDRESS.unpack_from(body)
        if family != socket.AF_INET and (family != socket.AF_INET6 or scope != _SCOPE_GLOBAL):
            continue
        attributes = read_attributes(body[ADDRESS.size :])
        if not target or _IFA_TARGET_NETNSID in attributes:  # older kernels ignore the target and list ours
            # On point-to-point devices, IFA_ADDRESS is the peer's address.
            address = int.from_bytes(attributes.get(_IFA_LOCAL) or attributes[_IFA_ADDRESS], "big")
            addresses.setdefault(index, []).append(
                (Cidr if family == socket.AF_INET else Cidr6)(address, prefix_len)
            )
    return addresses


def dump_interfaces() -> list[Interface]:
    """Return all devices in the calling thread's namespace, ordered by index. Raises HostError."""
    with kernel_errors("list network devices"):
        links = dump_links()
        addresses = dump_addresses(with_ipv6=True)

    def select(link: Link, kind: type[Cidr]) -> tuple[Cidr, ...]:
        return tuple(cidr for cidr in addresses.get(link.index, ()) if type(cidr) is kind)

    return [
        Interface(link.name, link.mac, select(link, Cidr), link.alias, select(link, Cidr6)) for link in links
    ]


def list_addresses(link: Link, *, with_ipv6: bool = False) -> list[Cidr]:
    with kernel_errors(f"list the addresses of {link.name}"):
        return dump_addresses(with_ipv6=with_ipv6).get(link.index, [])


def add_address(link: Link, cidr: Cidr) -> bool:
    """Add an address to a device. Returns False if the device already has it."""
    with kernel_errors(f"add address {cidr} to {link.name}"), suppress(FileExistsError):
        create_address(link.index, cidr)
        return True
    return False


def remove_address(link: Link, cidr: Cidr) -> bool:
    """Remove an address from a device. Returns False if the device does not have it."""
    address = {"address": format_address(cidr.address), "prefixlen": cidr.prefix_len}
    has_changed = False
    with kernel_errors(f"remove address {cidr} from {link.name}", {errno.EADDRNOTAVAIL: None}):
        call_iproute(lambda netlink: netlink.addr("del", index=link.index, **address))
        has_changed = True
    return has_changed
