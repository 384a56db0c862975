"""Network devices and their addresses, as `ip link` and `ip address` read and change them.

Errors are HostErrors that name the failed action. Changes go through pyroute2, which is imported at first
use. Its calls do not work in a thread with a running event loop, so daemons use another thread.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.netlink.netlink_socket import (
    ADDRESS,
    DELLINK,
    GETADDR,
    GETLINK,
    LINK,
    MAX_DUMPS,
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
_IFLA_LINK, _IFLA_OPERSTATE, _IFLA_EXT_MASK, _IFLA_LINK_NETNSID = 5, 16, 29, 37
IFLA_INFO_KIND, IFLA_INFO_DATA, _IFLA_INFO_SLAVE_DATA = 1, 2, 5
_IFA_ADDRESS, _IFA_LOCAL, _IFA_TARGET_NETNSID = 1, 2, 10
_IFA_F_NODAD: Final = 2
_SCOPE_GLOBAL: Final = 0
IFF_UP, _IF_OPER_UP, _SKIP_STATISTICS = 1, 6, 8

NEEDS_ROOT: Final = "This needs the capability NET_ADMIN in the host's network: run it as root."

#: Advice for errors that the user can fix.
_HINTS = {
    errno.EPERM: NEEDS_ROOT,
    errno.EOPNOTSUPP: "The kernel lacks this kind of device: load its module, or use another kernel.",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A network device; kind: None for physical devices and loopback; master: index of its bridge."""

    index: int
    name: str
    kind: str | None
    mac: str
    mtu: int
    is_up: bool
    master: int | None
    has_carrier: bool = False
    alias: str = ""
    """A free text."""
    namespace: int | None = None
    """The kernel's number for the namespace of a veth pair's other end, None if that is in this one."""
    peer: int = 0
    """Index of the other end there."""
    port_options: bytes = b""
    """Of a bridge port: attributes IFLA_BRPORT_*."""

    @property
    def is_guest(self) -> bool:
        """Whether it is a bridge port with containers, machines or other networks behind it."""
        return bool(self.master) and not self.name.startswith("weave")


@contextmanager
def open_netlink() -> Iterator[IPRoute]:
    """Open a netlink socket in the calling thread's namespace."""
    import logging

    from pyroute2 import IPRoute

    # Importing pyroute2 resets its log level, and its debug messages are too many.
    logging.getLogger("pyroute2").setLevel(logging.WARNING)
    with IPRoute() as netlink:
        yield netlink


@contextmanager
def explained(doing: str, special: Mapping[int, HostError | None] | None = None) -> Iterator[None]:
    """Turn errors of the kernel into HostError.

    doing: the failed action. special: what to raise instead for some error numbers, None for nothing.
    """
    try:
        yield
    except Exception as error:
        if isinstance(error, OSError):
            code = error.errno or errno.ETIMEDOUT
        else:
            from pyroute2.netlink.exceptions import NetlinkError

            if not isinstance(error, NetlinkError):
                raise
            code = error.code
        if (problem := (special or {}).get(code, refusal(doing, code))) is not None:
            raise problem from error


@contextmanager
def changing(doing: str, special: Mapping[int, HostError | None] | None = None) -> Iterator[IPRoute]:
    """`open_netlink` and `explained` in one."""
    with open_netlink() as netlink, explained(doing, special):
        yield netlink


def refusal(doing: str, code: int) -> HostError:
    """The HostError for an errno."""
    return HostError(f"cannot {doing}: {os.strerror(code)}", hint=_HINTS.get(code), code=Code.KERNEL)


def dump(request: Callable[[], Iterable[Any]]) -> list[Any]:
    """Collect all messages, and repeat the request if devices changed meanwhile, which is common at boot."""
    from pyroute2.netlink.exceptions import NetlinkDumpInterrupted

    for _ in range(MAX_DUMPS - 1):
        try:
            return list(request())
        except NetlinkDumpInterrupted:
            continue
    return list(request())


def find_link(name: str) -> Link | None:
    link = None
    with explained(f"read network device {name}", {errno.ENODEV: None}):
        link = parse_link(request(GETLINK, encode_link({IFLA_IFNAME: name})))
    return link


def get_link(name: str) -> Link:
    """The device of that name; raises HostError if there is none."""
    link = find_link(name)
    if link is None:
        raise HostError(f"network device {name} not present", code=Code.BRIDGE_MISSING)
    return link


def list_links() -> list[Link]:
    with explained("list network devices"):
        return dump_links(must_be_whole=True)


def dump_links(*, must_be_whole: bool = False) -> list[Link]:
    """All devices by index. Raises OSError."""
    bodies = list_objects(
        GETLINK, encode_link({_IFLA_EXT_MASK: _SKIP_STATISTICS}), must_be_whole=must_be_whole
    )
    return sorted(map(parse_link, bodies), key=lambda link: link.index)


def set_link(link: Link, doing: str, **wanted: int | str) -> None:
    """`ip link set` for those settings that differ, one after the other."""
    state = "up" if link.is_up else "down"
    present = dict(address=link.mac, mtu=link.mtu, master=link.master, ifalias=link.alias, state=state)
    if changes := [{key: value} for key, value in wanted.items() if value != present.get(key)]:
        with changing(doing) as netlink:
            for change in changes:
                netlink.link("set", index=link.index, **change)


def bring_up_on_port(link: Link, what: str, udp_port: int) -> None:
    """For VXLAN and WireGuard devices, which open their UDP port then. what: the device, for messages."""
    taken = HostError(
        f"UDP port {udp_port} is taken: {what} cannot use it",
        hint=f"See who has it with `ss -lunp sport = {udp_port}`; stop that, or choose another port.",
        code=Code.KERNEL,
    )
    if not link.is_up:
        with changing(f"bring up {what}", {errno.EADDRINUSE: taken}) as netlink:
            netlink.link("set", index=link.index, state="up")


def remove_link(name: str) -> bool:
    """Delete a device, and the other end of a veth pair with it; returns False if there is none."""
    answer = None
    if link := find_link(name):
        with explained(f"delete network device {name}", {errno.ENODEV: None}):
            answer = request(DELLINK, LINK.pack(0, 0, link.index, 0, 0))
    return answer is not None


def encode_link(attributes: Mapping[int, bytes | str | int], flags: int = 0) -> bytes:
    return LINK.pack(0, 0, 0, flags, flags) + encode_attributes(attributes)


def parse_link(body: bytes) -> Link:
    _, _, index, flags, _ = LINK.unpack_from(body)
    found = read_attributes(body[LINK.size :])
    info = read_attributes(found.get(IFLA_LINKINFO, b""))
    return Link(
        index=index,
        name=read_text(found.get(IFLA_IFNAME)),
        kind=read_text(info.get(IFLA_INFO_KIND)) or None,
        mac=found.get(IFLA_ADDRESS, b"").hex(":"),
        mtu=read_number(found.get(IFLA_MTU)),
        is_up=bool(flags & IFF_UP),
        master=read_number(found.get(IFLA_MASTER)) or None,
        has_carrier=read_number(found.get(_IFLA_OPERSTATE)) == _IF_OPER_UP,
        alias=read_text(found.get(IFLA_IFALIAS)),
        namespace=read_number(found[_IFLA_LINK_NETNSID]) if _IFLA_LINK_NETNSID in found else None,
        peer=read_number(found.get(_IFLA_LINK)),
        port_options=info.get(_IFLA_INFO_SLAVE_DATA, b""),
    )


def pack_mac(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


def dump_addresses(namespace: int | None = None, *, with_ipv6: bool = False) -> dict[int, list[Cidr]]:
    """Addresses by the index of their device; namespace: as in Link. Raises OSError.

    with_ipv6: after those of IPv4, without link-local ones.
    """
    target = b"" if namespace is None else encode_attributes({_IFA_TARGET_NETNSID: namespace})
    addresses: dict[int, list[Cidr]] = {}
    question = ADDRESS.pack(socket.AF_UNSPEC if with_ipv6 else socket.AF_INET, 0, 0, 0, 0) + target
    for body in list_objects(GETADDR, question, is_strict=bool(target)):
        family, prefix_len, _, scope, index = ADDRESS.unpack_from(body)
        if family != socket.AF_INET and (family != socket.AF_INET6 or scope != _SCOPE_GLOBAL):
            continue
        found = read_attributes(body[ADDRESS.size :])
        if not target or _IFA_TARGET_NETNSID in found:  # an older kernel lists ours instead
            # On point-to-point devices, IFA_ADDRESS is the peer's address.
            address = int.from_bytes(found.get(_IFA_LOCAL) or found[_IFA_ADDRESS], "big")
            addresses.setdefault(index, []).append(
                (Cidr if family == socket.AF_INET else Cidr6)(address, prefix_len)
            )
    return addresses


def list_addresses(link: Link) -> list[Cidr]:
    with explained(f"list the addresses of {link.name}"):
        return dump_addresses().get(link.index, [])


def list_addresses6(link: Link) -> list[Cidr]:
    """Without link-local ones."""
    with explained(f"list the addresses of {link.name}"):
        return [one for one in dump_addresses(with_ipv6=True).get(link.index, ()) if isinstance(one, Cidr6)]


def add_address(link: Link, cidr: Cidr) -> bool:
    """Returns False if the device already has it."""
    return _change_address("add", link, cidr, f"add address {cidr} to {link.name}", errno.EEXIST)


def remove_address(link: Link, cidr: Cidr) -> bool:
    """Returns False if the device does not have it."""
    return _change_address("del", link, cidr, f"remove address {cidr} from {link.name}", errno.EADDRNOTAVAIL)


def _change_address(verb: str, link: Link, cidr: Cidr, doing: str, harmless: int) -> bool:
    has_changed = False
    # Our addresses are unique, so nobody waits a second for duplicate address detection.
    flags = _IFA_F_NODAD if isinstance(cidr, Cidr6) else 0
    with changing(doing, {harmless: None}) as netlink:
        address = str(cidr).partition("/")[0]
        netlink.addr(verb, index=link.index, address=address, prefixlen=cidr.prefix_len, flags=flags)
        has_changed = True
    return has_changed
