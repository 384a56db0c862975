"""Finds addresses of a shared network that the allocator cannot keep unique. No I/O.

The allocator coordinates the counterparts of addresses in the address range. That does not cover a host
that maps the same addresses to another block.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.net.network_definition import read_subnet
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.placement import SubnetOffsets


class Hazard(NamedTuple):
    """Container addresses that must not be handed out, and the end of the sentence that says why."""

    addresses: Range
    reason: str


class AddressHazards:
    def __init__(
        self,
        channel: NetworkChannel,
        former: FormerBlocks,
        *,
        list_users: Callable[[int], Iterable[PeerName]],
        uses_latest: Callable[[PeerName], bool],
        label: Callable[[PeerName], str],
        clock: Callable[[], float],
    ) -> None:
        """Combine what this host knows about the others.

        list_users: the other hosts that have a running container with an address. uses_latest: whether a
        host's containers use only the latest definitions. label: a host's name for messages.
        """
        self._channel = channel
        self._former = former
        self._list_users = list_users
        self._uses_latest = uses_latest
        self._label = label
        self._clock = clock

    def find(self, address: int, offset: int) -> Hazard | None:
        """Why this address must not be handed out; None if it is safe.

        offset: container address minus allocated address on this host; 0 if it has no counterpart.
        """
        if not offset:
            return self._find_unmapped(address)
        for host in self._list_users(address):
            if self._channel.held or not self._uses_latest(host):
                return Hazard(Range(address, address + 1), f"is in use on {self._name(host)}")
        return self._find_shadowed(address, offset) or self._find_former(address, offset)

    def _name(self, host: PeerName) -> str:
        """Docker prints a reason as it is, so a nickname must not control the terminal."""
        return escape_line(self._label(host))

    def _find_shadowed(self, address: int, offset: int) -> Hazard | None:
        """A definition that only this host still holds may decide the counterparts of another network."""
        channel = self._channel
        if not channel.held:
            return None
        agreed = SubnetOffsets.of(channel.latest.values()).find(Range(address, address + 1))
        for name, network in channel.latest.items():
            # The plugin blocks an outdated copy that may duplicate addresses, unless this host keeps it.
            is_left_to_plugin = name in channel.held and not channel.list_unaccepted(name)
            if network.is_removed or is_left_to_plugin:
                continue
            if agreed != offset and address in read_subnet(network.subnet).network:
                reason = f"is on network {name}, which overlaps an outdated network of this host"
                return Hazard(read_subnet(network.subnet).network, reason)
        return None

    def _find_unmapped(self, address: int) -> Hazard | None:
        """Of two overlapping subnets, only the older one has a counterpart."""
        for name, network in self._channel.networks.items():
            subnet = read_subnet(network.subnet)
            if network.allocated_from and not network.is_removed and address in subnet.network:
                return Hazard(subnet.network, f"is on network {name}, which overlaps another network")
        return None

    def _find_former(self, address: int, offset: int) -> Hazard | None:
        for block in self._former:
            is_mapped_differently = address in block.subnet.network and block.offset != offset
            if not is_mapped_differently or self._covers_a_network(block.subnet):
                continue
            if (host := self._former.find_user(block, self._clock())) is not None:
                if self._former.is_returning(block, host):
                    state = "has only just returned; try again in a few seconds"
                else:
                    state = f"still has the subnet {block.subnet}"
                return Hazard(block.subnet.network, f"may be in use on {self._name(host)}, which {state}")
        return None

    def _covers_a_network(self, subnet: Cidr) -> bool:
        """Whether avoiding these addresses would leave a network without any.

        Its containers must start while a host is away, so duplicates are only reported when it returns.
        """
        active = (network for network in self._channel.networks.values() if not network.is_removed)
        return any(subnet.covers(read_subnet(network.subnet)) for network in active)
