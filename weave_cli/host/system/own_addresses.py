"""Find out which IP addresses belong to this host."""

from __future__ import annotations

import ipaddress
import socket
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.base.host_text import read_rows
from weave_cli.host.netlink.ip_sockets import IPV6_ADDRESSES, family_of, make_socket_address, read_ip
from weave_cli.host.netlink.links import dump_addresses, dump_interfaces
from weave_cli.net.addresses import Cidr6, format_address, format_address6, is_in_subnets
from weave_cli.net.networks import EXPOSURE_PREFIX

#: Devices for containers and virtual machines, whose addresses are the same on many hosts.
_VIRTUAL_PREFIXES: Final = (
    "lo",
    "weave",
    "docker",
    "br-",
    "veth",
    "virbr",
    "cni",
    "podman",
    "lxcbr",
    "lxdbr",
)
#: The destination port of the route lookup, which sends nothing.
_ANY_PORT: Final = 9
#: Reserved for documentation (RFC 5737, RFC 9637), so only the default route matches them.
_EXTERNAL: Final = {False: "203.0.113.1", True: "3fff:fff::1"}


def has_moved(own: str, remote: str) -> bool:
    """Whether this host has lost the address `own` and now reaches `remote` from another one.

    Returns False if there is no route, because the address may come back.
    """
    source = find_source(remote)
    return source is not None and source != own and not is_own_address(own)


def find_source(remote: str) -> str | None:
    """Return the source address for reaching another host; None without a route. Sends nothing."""
    with suppress(OSError), socket.socket(family_of(remote), socket.SOCK_DGRAM) as probe:
        probe.connect(make_socket_address(remote, _ANY_PORT))
        return read_ip(probe.getsockname())
    return None


def find_default_source(*, ipv6: bool) -> str | None:
    """Return the source address of the default route; None without one."""
    source = find_source(_EXTERNAL[ipv6])
    return None if source is None or "%" in source else source


def lacks_family(remote: str) -> bool:
    """Whether this host cannot reach an IP address because it only has addresses of the other family."""
    try:
        ipv6 = ipaddress.ip_address(remote).version == 6
    except ValueError:
        return False
    source = find_source(remote)
    if source is not None and ("%" in source) == ("%" in remote):
        return False
    has_ipv4 = bool(list_external_ipv4())
    has_ipv6 = bool(list_external_ipv6())
    return has_ipv4 != has_ipv6 and has_ipv6 != ipv6


def list_external_addresses() -> list[str]:
    """Return the addresses by which other hosts may know this one: IPv4 if there are any, otherwise IPv6."""
    return list_external_ipv4() or list_external_ipv6()


def list_external_ipv4() -> list[str]:
    try:
        devices = dump_interfaces()
    except HostError:
        return []
    return [
        format_address(cidr.address)
        for device in devices
        if not device.name.startswith(_VIRTUAL_PREFIXES)
        for cidr in device.addresses
    ]


def list_external_ipv6() -> list[str]:
    """Return this host's IPv6 addresses, except link-local ones and temporary ones (RFC 8981)."""
    return [
        format_address6(entry.cidr.address)
        for entry in list_ipv6_addresses()
        if not (entry.is_link_local or entry.is_temporary or entry.device.startswith(_VIRTUAL_PREFIXES))
    ]


class Ipv6Address(NamedTuple):
    cidr: Cidr6
    device: str
    is_link_local: bool
    is_temporary: bool


def list_ipv6_addresses() -> list[Ipv6Address]:
    """Return the addresses in the calling thread's namespace; empty if the kernel has no IPv6."""
    try:
        rows = read_rows(IPV6_ADDRESSES)
    except OSError:
        return []
    return [
        Ipv6Address(Cidr6(int(address, 16), int(length, 16)), device, scope == "20", bool(int(flags, 16) & 1))
        for address, _, length, scope, flags, device in rows
    ]


def is_own_address(address: str) -> bool:
    """Whether connections to the address end on this host.

    Checks the devices instead of calling bind, which accepts any address with net.ipv4.ip_nonlocal_bind.
    """
    parsed = ipaddress.ip_address(address)
    if parsed.is_loopback or parsed.is_unspecified:
        return True
    if parsed.version == 6:
        device = address.partition("%")[2]
        ours = list_ipv6_addresses()
        return any(entry.cidr.address == int(parsed) and device in ("", entry.device) for entry in ours)
    try:
        by_device = dump_addresses()
    except (HostError, OSError):
        return False
    return any(cidr.address == int(parsed) for addresses in by_device.values() for cidr in addresses)


def is_missing_address(host: str) -> bool:
    """Whether this is an IP address, not a name, and this host does not have it."""
    try:
        return not is_own_address(host)
    except ValueError:
        return False


def is_behind_weave(address: str) -> bool:
    """Whether this is another machine's address on a weave network on which this host is exposed."""
    plain, _, scope = address.partition("%")
    with suppress(HostError):
        for device in dump_interfaces():
            is_exposure = device.name == BRIDGE or device.name.startswith(EXPOSURE_PREFIX)
            subnets = (*device.addresses, *device.addresses6)
            if is_exposure and (device.name == scope or is_in_subnets(plain, subnets)):
                return not is_own_address(address)
    return False
