"""The addresses in use on weave's bridges, as reported by the kernel.

Unlike the router's and plugin's databases, this cannot be lost or become stale while containers run.
"""

from __future__ import annotations

import errno
import logging
from typing import NamedTuple

from weave_cli.host.devices.container_links import read_container_addresses, read_peer_addresses
from weave_cli.host.netlink.links import dump_addresses, dump_links, find_peer_link, list_links
from weave_cli.net.addresses import Cidr
from weave_cli.net.networks import find_network

log = logging.getLogger(__name__)


class BridgeAddress(NamedTuple):
    """An IPv4 or IPv6 address of a container, or of the host."""

    cidr: Cidr
    bridge: str
    port: str
    """The host end of the container's veth pair; empty for an address of the bridge itself."""

    def is_on_container(self) -> bool:
        """Whether the container on this port still has the address."""
        return any(cidr.address == self.cidr.address for cidr in read_peer_addresses(self.port))


def list_bridge_addresses() -> list[BridgeAddress]:
    """Return the addresses on the automatic and isolated networks. Raises OSError."""
    links = dump_links()
    bridges = {link.index: link.name for link in links if link.kind == "bridge" and find_network(link.name)}
    addresses: list[BridgeAddress] = []
    for index, cidrs in dump_addresses(with_ipv6=True).items():
        if index in bridges:
            addresses += (BridgeAddress(cidr, bridges[index], "") for cidr in cidrs)
    for link in links:
        if link.master in bridges and link.is_guest and link.namespace is not None:
            try:
                cidrs = read_container_addresses(link.namespace).get(link.peer, [])
            except OSError as error:
                # Continue, so that the addresses of the other containers still count as used.
                if error.errno != errno.ENOPROTOOPT:  # a kernel that cannot list other namespaces
                    log.warning("cannot read the addresses of the container on %s: %s", link.name, error)
            else:
                addresses += (BridgeAddress(cidr, bridges[link.master], link.name) for cidr in cidrs)
    return addresses


def list_addresses_or_warn() -> list[BridgeAddress]:
    """Like `list_bridge_addresses`, but log a failure and return an empty list. For daemons."""
    try:
        return list_bridge_addresses()
    except OSError as error:
        log.warning("cannot check which addresses are in use: %s", error)
        return []


class BridgeMac(NamedTuple):
    """The MAC address of a container's interface."""

    mac: str
    bridge: str
    port: str


def list_bridge_macs() -> list[BridgeMac]:
    """Return the MAC addresses of containers on the automatic and isolated networks. Raises HostError."""
    links = list_links()
    bridges = {link.index: link.name for link in links if link.kind == "bridge" and find_network(link.name)}
    return [
        BridgeMac(peer.mac, bridges[link.master], link.name)
        for link in links
        if link.master in bridges and link.is_guest and (peer := find_peer_link(link))
    ]
