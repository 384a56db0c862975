"""Bindings: which MAC address each of this host's IP addresses on a weave network has.

A container's bindings are recorded in the alias of its bridge port, so they need no router and end with the
interface. They are not read from the container, which could claim the addresses of other containers.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import HostError, UsageError
from weave_cli.host.devices.container_links import read_container_addresses
from weave_cli.host.devices.port_mtus import find_port_network
from weave_cli.host.netlink.endpoint_requests import set_alias
from weave_cli.host.netlink.links import (
    Link,
    dump_addresses,
    dump_links,
    find_link,
    find_link_by_index,
    find_peer_link,
    kernel_errors,
)
from weave_cli.host.netlink.netlink_socket import open_socket, read_index, split_messages
from weave_cli.net.addresses import format_address, parse_any_address
from weave_cli.net.ipv6 import find_ipv4
from weave_cli.net.networks import BRIDGE_PREFIX, EXPOSURE_PREFIX, Network, find_network

_ALIAS_PREFIX: Final = "weave:"
# From linux/if.h and rtnetlink.h.
_MAX_ALIAS_LENGTH: Final = 255
_RTMGRP_LINK: Final = 0x01
_RTMGRP_IPV4_IFADDR: Final = 0x10


class Binding(NamedTuple):
    address: int
    mac: str
    network: Network
    device: str
    """A container's bridge port, or the host's own interface."""
    ifindex: int
    """The device's index, which differs after a container's restart."""


def record_bindings(port: str, mac: str, addresses: Iterable[int]) -> None:
    """Replace the bindings of a container's port, if that exists. Raises HostError.

    An alias has room for about five addresses of each family. Further ones are left out.
    """
    alias = f"{_ALIAS_PREFIX} {mac}"
    for text in map(format_address, addresses):
        if len(longer := f"{alias} {text}") <= _MAX_ALIAS_LENGTH:
            alias = longer
    with kernel_errors(f"set the alias of {port}", {errno.ENODEV: None}):
        set_alias(port, alias)


def list_bound_addresses(port: str) -> list[int]:
    """Return the addresses that are recorded for a container's port; empty if they cannot be read."""
    with suppress(HostError):
        if link := find_link(port):
            return parse_alias(link.alias)[1]
    return []


def select_bound(alias: str, addresses: Iterable[int]) -> list[int]:
    """Omit the addresses that a container has added itself, unless the port's alias may be incomplete."""
    mac, bound = parse_alias(alias)
    is_complete = mac and len(f"{alias} 255.255.255.255") <= _MAX_ALIAS_LENGTH
    return [each for each in addresses if not is_complete or (find_ipv4(each) or each) in bound]


def list_bindings(indices: Iterable[int] | None = None) -> set[Binding]:
    """Return the bindings of running containers and of `weave expose`, on these devices or on all.

    Raises HostError or OSError.
    """
    bindings = set()
    for link in dump_links() if indices is None else filter(None, map(find_link_by_index, indices)):
        if network := _find_exposed_network(link):
            mac = link.mac
            addresses = [cidr.address for cidr in dump_addresses(with_ipv6=True).get(link.index, ())]
        elif link.has_carrier and (network := find_port_network(link)):
            mac, addresses = parse_alias(link.alias)
        else:
            continue
        bindings |= {Binding(address, mac, network, link.name, link.index) for address in addresses}
    return bindings


def is_current(binding: Binding) -> bool:
    """Whether the interface still has both addresses. Raises HostError or OSError."""
    link = find_link(binding.device)
    if link is None or link.index != binding.ifindex:
        return False
    if _find_exposed_network(link):
        mac = link.mac
        cidrs = dump_addresses(with_ipv6=True).get(link.index, [])
    elif link.has_carrier and link.namespace is not None and (peer := find_peer_link(link)):
        mac = peer.mac
        try:
            cidrs = read_container_addresses(link.namespace).get(link.peer, [])
        except OSError as error:
            if error.errno != errno.ENOPROTOOPT:
                raise
            return mac == binding.mac  # Linux before 4.20 cannot list them
    else:
        return False
    return mac == binding.mac and any(cidr.address == binding.address for cidr in cidrs)


@contextmanager
def open_binding_events() -> Iterator[socket.socket]:
    """Open a non-blocking socket whose datagrams `read_rebound` parses. Raises OSError."""
    with open_socket() as events:
        events.setblocking(False)
        events.bind((0, _RTMGRP_LINK | _RTMGRP_IPV4_IFADDR))
        yield events


def read_rebound(datagram: bytes) -> set[int]:
    """Return the indices of the devices whose events have one of our aliases or device names."""
    return {read_index(body) for _, _, body in split_messages(datagram) if BRIDGE.encode() in body}


def _find_exposed_network(link: Link) -> Network | None:
    """Return the network on which this device is the host's own interface."""
    if link.name == BRIDGE or link.name.startswith(EXPOSURE_PREFIX):
        return find_network(link.name.replace(EXPOSURE_PREFIX, BRIDGE_PREFIX))
    return None


def parse_alias(alias: str) -> tuple[str, list[int]]:
    """Return the MAC address and the IP addresses; there are none if another program has set the alias."""
    with suppress(ValueError, UsageError):
        prefix, mac, *texts = alias.split()
        if prefix == _ALIAS_PREFIX:
            return mac.lower(), [parse_any_address(text) for text in texts]
    return "", []
