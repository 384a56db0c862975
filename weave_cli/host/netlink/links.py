"""Read and change network devices and their addresses, like `ip link` and `ip address`.

Errors are HostErrors that name the failed action. `open_netlink` imports pyroute2, which only WireGuard and
firewall probes need. It does not work in a thread with a running event loop.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.netlink.netlink_socket import (
    ADDRESS,
    CREATE,
    DELADDR,
    DELLINK,
    EXCLUSIVE,
    GETADDR,
    GETLINK,
    LINK,
    MAX_DUMPS,
    NESTED,
    NEWADDR,
    NEWLINK,
    SETLINK,
    encode_attributes,
    list_objects,
    read_attributes,
    read_number,
    read_text,
    request,
)
from weave_cli.net.addresses import Cidr, Cidr6

if TYPE_CHECKING:
    from pyroute2 import IPRoute

# From linux/if_link.h, if_addr.h and if.h.
IFLA_ADDRESS, IFLA_IFNAME, IFLA_MTU, IFLA_MASTER, IFLA_LINKINFO, IFLA_IFALIAS = 1, 3, 4, 10, 18, 20
_IFLA_LINK, _IFLA_PROTINFO, _IFLA_OPERSTATE, _IFLA_EXT_MASK, _IFLA_LINK_NETNSID = 5, 12, 16, 29, 37
_IFLA_INFO_KIND, _IFLA_INFO_DATA, _IFLA_INFO_SLAVE_DATA = 1, 2, 5
_IFA_ADDRESS, _IFA_LOCAL, _IFA_TARGET_NETNSID = 1, 2, 10
_IFA_F_NODAD: Final = 2
_SCOPE_GLOBAL: Final = 0
IFF_UP, _IF_OPER_UP, _SKIP_STATISTICS = 1, 6, 8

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


@contextmanager
def open_netlink() -> Iterator[IPRoute]:
    """Open a netlink socket in the calling thread's namespace."""
    import logging

    from pyroute2 import IPRoute

    # Importing pyroute2 resets its log level, and its debug output is too verbose.
    logging.getLogger("pyroute2").setLevel(logging.WARNING)
    with IPRoute() as netlink:
        yield netlink


@contextmanager
def kernel_errors(action: str, overrides: Mapping[int, HostError | None] | None = None) -> Iterator[None]:
    """Translate kernel errors into HostError, with the message "cannot `action`".

    `overrides` maps an errno to the error to raise instead, or to None to ignore it.
    """
    try:
        yield
    except Exception as error:
        if isinstance(error, OSError):
            code = error.errno or errno.ETIMEDOUT
        elif "pyroute2" in sys.modules and isinstance(error, sys.modules["pyroute2"].NetlinkError):
            code = error.code
        else:
            raise
        if (translated := (overrides or {}).get(code, kernel_error(action, code))) is not None:
            raise translated from error


@contextmanager
def netlink_call(action: str, overrides: Mapping[int, HostError | None] | None = None) -> Iterator[IPRoute]:
    """Combine `open_netlink` and `kernel_errors`."""
    with open_netlink() as netlink, kernel_errors(action, overrides):
        yield netlink


def kernel_error(action: str, code: int) -> HostError:
    """Return the HostError for an errno."""
    return HostError(f"cannot {action}: {os.strerror(code)}", hint=_HINTS.get(code), code=Code.KERNEL)


def dump(request: Callable[[], Iterable[Any]]) -> list[Any]:
    """Collect all messages of a dump, retrying if devices changed meanwhile, which is common at boot."""
    from pyroute2.netlink.exceptions import NetlinkDumpInterrupted

    for _ in range(MAX_DUMPS - 1):
        try:
            return list(request())
        except NetlinkDumpInterrupted:
            continue
    return list(request())


def find_link(name: str) -> Link | None:
    link = None
    with kernel_errors(f"read network device {name}", {errno.ENODEV: None}):
        link = parse_link(request(GETLINK, encode_link({IFLA_IFNAME: name})))
    return link


def get_link(name: str) -> Link:
    """Return the device. Raises HostError if it does not exist."""
    link = find_link(name)
    if link is None:
        raise HostError(f"network device {name} not present", code=Code.BRIDGE_MISSING)
    return link


def list_links() -> list[Link]:
    with kernel_errors("list network devices"):
        return dump_links(must_be_consistent=True)


def dump_links(*, must_be_consistent: bool = False) -> list[Link]:
    """Return all devices, ordered by index. Raises OSError."""
    bodies = list_objects(
        GETLINK, encode_link({_IFLA_EXT_MASK: _SKIP_STATISTICS}), must_be_consistent=must_be_consistent
    )
    return sorted(map(parse_link, bodies), key=lambda link: link.index)


def create_link(name: str, kind: str, attributes: Mapping[int, bytes | int], options: bytes = b"") -> None:
    """Create a device, like `ip link add`. Raises OSError."""
    request(NEWLINK, encode_new_link(name, kind, attributes, options), CREATE | EXCLUSIVE)


def encode_new_link(
    name: str, kind: str, attributes: Mapping[int, bytes | int], options: bytes, flags: int = 0
) -> bytes:
    """`options` are the attributes for the device's kind."""
    info = encode_attributes({_IFLA_INFO_KIND: kind})
    if options:
        info += encode_attributes({_IFLA_INFO_DATA | NESTED: options})
    return encode_link({IFLA_IFNAME: name, **attributes, IFLA_LINKINFO | NESTED: info}, flags)


def read_link_options(link: Link) -> dict[int, bytes]:
    """Return the attributes for the device's kind. Raises OSError."""
    attributes = read_attributes(request(GETLINK, encode_link({}, index=link.index))[LINK.size :])
    return read_attributes(read_attributes(attributes[IFLA_LINKINFO])[_IFLA_INFO_DATA])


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
    changes: dict[int, bytes | str | int] = {}
    if mac is not None and mac != link.mac:
        changes[IFLA_ADDRESS] = pack_mac(mac)
    for kind, wanted, present in (
        (IFLA_MTU, mtu, link.mtu),
        (IFLA_MASTER, master, link.master),
        (IFLA_IFALIAS, alias, link.alias),
    ):
        if wanted is not None and wanted != present:
            changes[kind] = wanted
    with kernel_errors(action):
        for kind, value in changes.items():
            request(NEWLINK, encode_link({kind: value}, index=link.index))
        if up and not link.is_up:
            request(NEWLINK, encode_link({}, IFF_UP, index=link.index))


def set_port(index: int, options: Mapping[int, bytes]) -> None:
    """Set IFLA_BRPORT_* attributes of a bridge port, like `bridge link set`. Raises OSError."""
    attributes = encode_attributes({_IFLA_PROTINFO | NESTED: encode_attributes(options)})
    request(SETLINK, LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0) + attributes)


def bring_up_on_port(link: Link, description: str, udp_port: int) -> None:
    """Bring up a VXLAN or WireGuard device, which binds its UDP port. `description` is for messages."""
    in_use = HostError(
        f"UDP port {udp_port} is already in use, so {description} cannot use it",
        hint=f"Find the process with `ss -lunp sport = {udp_port}` and stop it, or choose another port.",
        code=Code.KERNEL,
    )
    if not link.is_up:
        with kernel_errors(f"bring up {description}", {errno.EADDRINUSE: in_use}):
            request(NEWLINK, encode_link({}, IFF_UP, index=link.index))


def remove_link(name: str) -> bool:
    """Delete a device, or both ends of a veth pair. Returns False if it does not exist."""
    response = None
    if link := find_link(name):
        with kernel_errors(f"delete network device {name}", {errno.ENODEV: None}):
            response = request(DELLINK, LINK.pack(0, 0, link.index, 0, 0))
    return response is not None


def encode_link(attributes: Mapping[int, bytes | str | int], flags: int = 0, *, index: int = 0) -> bytes:
    return LINK.pack(0, 0, index, flags, flags) + encode_attributes(attributes)


def parse_link(body: bytes) -> Link:
    _, _, index, flags, _ = LINK.unpack_from(body)
    attributes = read_attributes(body[LINK.size :])
    info = read_attributes(attributes.get(IFLA_LINKINFO, b""))
    return Link(
        index=index,
        name=read_text(attributes.get(IFLA_IFNAME)),
        kind=read_text(info.get(_IFLA_INFO_KIND)) or None,
        mac=attributes.get(IFLA_ADDRESS, b"").hex(":"),
        mtu=read_number(attributes.get(IFLA_MTU)),
        is_up=bool(flags & IFF_UP),
        master=read_number(attributes.get(IFLA_MASTER)) or None,
        has_carrier=read_number(attributes.get(_IFLA_OPERSTATE)) == _IF_OPER_UP,
        alias=read_text(attributes.get(IFLA_IFALIAS)),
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


def list_addresses(link: Link, *, with_ipv6: bool = False) -> list[Cidr]:
    with kernel_errors(f"list the addresses of {link.name}"):
        return dump_addresses(with_ipv6=with_ipv6).get(link.index, [])


def add_address(link: Link, cidr: Cidr) -> bool:
    """Returns False if the device already has it."""
    return _change_address(NEWADDR, link, cidr, f"add address {cidr} to {link.name}", errno.EEXIST)


def remove_address(link: Link, cidr: Cidr) -> bool:
    """Returns False if the device does not have it."""
    return _change_address(
        DELADDR, link, cidr, f"remove address {cidr} from {link.name}", errno.EADDRNOTAVAIL
    )


def _change_address(kind: int, link: Link, cidr: Cidr, action: str, ignored_errno: int) -> bool:
    # Our addresses are unique, so skip duplicate address detection, which takes a second.
    family, flags = (socket.AF_INET6, _IFA_F_NODAD) if isinstance(cidr, Cidr6) else (socket.AF_INET, 0)
    packed = cidr.address.to_bytes(cidr.BITS // 8, "big")
    attributes = encode_attributes({_IFA_LOCAL: packed, _IFA_ADDRESS: packed})
    body = ADDRESS.pack(family, cidr.prefix_len, flags, _SCOPE_GLOBAL, link.index) + attributes
    response = None
    with kernel_errors(action, {ignored_errno: None}):
        response = request(kind, body, CREATE | EXCLUSIVE if kind == NEWADDR else 0)
    return response is not None
