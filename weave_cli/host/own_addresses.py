"""Finds out which IPv4 addresses belong to this host, or did."""

from __future__ import annotations

import ipaddress
import socket
from typing import Final

from weave_cli.addresses import format_address
from weave_cli.errors import HostProblem
from weave_cli.host.interfaces import dump_interfaces
from weave_cli.host.netlink import dump_addresses

#: Devices for containers and virtual machines: their addresses are the same on many hosts.
_INNER_PREFIXES: Final = ("lo", "weave", "docker", "br-", "veth", "virbr", "cni", "podman", "lxcbr", "lxdbr")
#: Of the probe, which sends nothing.
_ANY_PORT: Final = 9


def has_moved(own: str, remote: str) -> bool:
    """Whether this host has lost the address `own`, and reaches `remote` from another one now.

    False without a route: the address may come back then.
    """
    source = find_source(remote)
    return source is not None and source != own and not is_own_address(own)


def find_source(remote: str) -> str | None:
    """The address from which this host reaches another one; None without a route. Sends nothing."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((remote, _ANY_PORT))
        except OSError:
            return None
        return str(probe.getsockname()[0])


def list_outer_addresses() -> list[str]:
    """The addresses at which other hosts may know this one."""
    try:
        devices = dump_interfaces()
    except HostProblem:
        return []
    return [
        format_address(one.address)
        for device in devices
        if not device.name.startswith(_INNER_PREFIXES)
        for one in device.addresses
    ]


def is_own_address(address: str) -> bool:
    """Whether connections to the address end on this host.

    Looks at the devices: with net.ipv4.ip_nonlocal_bind, any address can be bound.
    """
    parsed = ipaddress.ip_address(address)
    if parsed.version != 4:
        return False
    if parsed.is_loopback or parsed.is_unspecified:
        return True
    try:
        by_device = dump_addresses()
    except (HostProblem, OSError):
        return False
    return any(one.address == int(parsed) for addresses in by_device.values() for one in addresses)
