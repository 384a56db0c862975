"""Reads the MTUs of our bridges and their guest ports. `weave status` imports it, so it imports little."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import BRIDGE, HOST_LINK_PREFIX
from weave_cli.base.errors import HostError
from weave_cli.host.netlink.links import Link, dump_links, get_link
from weave_cli.net.networks import Network, find_network

#: The alias of the bridge `weave` is this, followed by the MTU of new containers on all networks.
MTU_ALIAS: Final = "container MTU "
#: The ports of containers that the plugin and `weave attach` have connected.
_CONTAINER_PORTS: Final = ("vethwl", HOST_LINK_PREFIX)


def read_network_mtu(bridge_mtu: int) -> int:
    """Return the MTU for new containers on a bridge that has this one.

    The two differ while the bridge keeps a former MTU for running containers.
    """
    with suppress(HostError, ValueError):  # routers before 0.7.0 set no alias
        _, number = get_link(BRIDGE).alias.split(MTU_ALIAS)
        return min(bridge_mtu, int(number))
    return bridge_mtu


def is_container_port(name: str) -> bool:
    """Whether weave created this port for a container, with the MTU that the bridge had then."""
    return name.startswith(_CONTAINER_PORTS)


def find_port_network(port: Link) -> Network | None:
    """Return the network of the bridge that a device is a port of; None if that is not one of ours."""
    with suppress(OSError):  # it is in no bridge, or that has just been removed
        return find_network(socket.if_indextoname(port.master or 0))
    return None


def list_guests() -> list[tuple[Link, int]]:
    """Return each guest port of our bridges, with the MTU of its network. Raises OSError."""
    devices = dump_links()
    mtus = {link.index: read_network_mtu(link.mtu) for link in devices if find_network(link.name)}
    return [(device, mtus[device.master]) for device in devices if device.is_guest and device.master in mtus]
