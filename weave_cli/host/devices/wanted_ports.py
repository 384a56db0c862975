"""Which flags each bridge port must have, and which ports must be in one of our bridges. No I/O.

The router sets the flags from this description, and doctor checks it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from weave_cli.base.constants import (
    BRIDGE_VETH_PEER_PREFIX,
    BRIDGE_VETH_PREFIX,
    DOCKER_GATEWAY_BRIDGE,
    PROBE_LINK_PREFIX,
)
from weave_cli.host.devices.port_guard import DOCKER_BRIDGES, FORWARD_ALL, HAIRPIN, ISOLATED
from weave_cli.host.devices.port_mtus import is_container_port
from weave_cli.host.netlink.endpoint_requests import PortOption
from weave_cli.host.netlink.links import Link
from weave_cli.net.networks import find_network

#: As `ip -d link` shows them.
FLAG_NAMES: Final[Mapping[PortOption, str]] = {
    PortOption.GROUP_FWD_MASK: "group_fwd_mask",
    ISOLATED: "isolated",
    HAIRPIN: "hairpin",
}


class WantedPorts:
    """The wanted state of the ports among a host's devices."""

    def __init__(self, links: Iterable[Link]) -> None:
        self._links = {link.index: link for link in links}
        self._networks = {
            link.index: network for link in self._links.values() if (network := find_network(link.name))
        }
        #: The namespaces that are attached to our networks.
        self._namespaces = {link.namespace for link in self._links.values() if self.is_in_our_bridge(link)}
        self._namespaces.discard(None)

    def is_in_our_bridge(self, port: Link) -> bool:
        return port.master in self._networks

    def is_gateway_port(self, port: Link) -> bool:
        """Whether it connects a container on one of our networks to docker_gwbridge."""
        bridge = self._links.get(port.master or 0)
        is_in_bridge = bridge is not None and bridge.name == DOCKER_GATEWAY_BRIDGE
        return is_in_bridge and port.kind == "veth" and port.namespace in self._namespaces

    def find_wrong_flags(self, port: Link) -> dict[PortOption, int]:
        """Return the wanted values of the flags that differ. Skips flags that the kernel does not have."""
        wanted = self._describe_flags(port)
        return {
            flag: value for flag, value in wanted.items() if port.get_port_option(flag) not in (None, value)
        }

    def list_detached(self) -> list[Link]:
        """Return the ports that are cut off from our bridges. Weave creates each as a port of its bridge."""
        detached_masters = {None, *self._find_dead_ends()}
        return [
            port
            for port in self._links.values()
            if port.kind == "veth" and port.master in detached_masters and self._is_used(port)
        ]

    def _find_dead_ends(self) -> set[int]:
        """Return the indexes of the other bridges from which no frame can reach ours.

        A frame may get there through any device of the host, or through a container on one of our networks.
        """
        links = self._links.values()
        exits = (link for link in links if link.namespace is None or link.namespace in self._namespaces)
        with_exit = {link.master for link in exits if not is_container_port(link.name)}
        bridges = {link.index for link in links if link.kind == "bridge"}
        return bridges - with_exit - self._networks.keys()

    def _is_used(self, port: Link) -> bool:
        """Whether it leads to a container, or to the bridge of `weave attach-bridge`."""
        if port.name.startswith(PROBE_LINK_PREFIX):
            return False  # the kernel takes it out of the bridge just before deleting it
        if is_container_port(port.name):
            return port.namespace is not None
        other_end = self._links.get(port.peer)
        return port.name.startswith(BRIDGE_VETH_PREFIX) and other_end is not None and bool(other_end.master)

    def _describe_flags(self, port: Link) -> dict[PortOption, int]:
        guarded = {PortOption.GROUP_FWD_MASK: FORWARD_ALL}
        if network := self._networks.get(port.master or 0):
            if port.name not in network.uplinks:
                return guarded
            # An uplink comes up after it has got its flags.
            return {**guarded, ISOLATED: 1, HAIRPIN: 0} if port.is_up else {}
        bridge = self._links.get(port.master or 0)
        if bridge is None or port.kind != "veth":
            return {}
        # Other ports are not isolated: containers reach a swarm's published ports through one of them.
        if self.is_gateway_port(port):
            return {**guarded, ISOLATED: 1}
        is_neighbour = bridge.name in DOCKER_BRIDGES or port.name.startswith(BRIDGE_VETH_PEER_PREFIX)
        return guarded if is_neighbour else {}
