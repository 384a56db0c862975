"""Decides which addresses may use the ports of a mesh without a password (docs/protocol/mesh.md#admission).

The router refuses TCP connections itself, so that the other host can tell its user why. UDP packets are
dropped by the firewall, because the kernel's VXLAN device accepts them from any sender.
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.host_port import host_of
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import time_to_tick, wait_for_event
from weave_cli.net.addresses import Cidr, Cidr6, is_in_subnets
from weave_cli.net.private_addresses import PRIVATE_SUBNETS
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.peers.other_addresses import OTHER_ADDRESSES_KEY, OtherAddresses
from weave_cli.router.peers.udp_sources import UdpSources

#: While a mesh forms, the firewall is changed for several new hosts at once.
_MIN_INTERVAL_S: Final = 0.5
#: No event announces that an absent host has been removed or has expired.
_MAX_INTERVAL_S: Final = 20.0


class AllowedSources:
    """Admits private addresses, `--allow-from`, the targets, and the hosts of the mesh."""

    def __init__(
        self,
        context: RouterContext,
        list_remembered: Callable[[], set[tuple[PeerName, str]]],
        datapath: DataPath,
    ) -> None:
        """list_remembered: the present and earlier neighbours, each with its last IP address."""
        self._node = context.node
        self._store = context.store
        self._subnets = (*PRIVATE_SUBNETS, *context.options.allow_from)
        self._list_remembered = list_remembered
        self._upkeep = datapath.upkeep
        self._stored = context.store.find_text(OTHER_ADDRESSES_KEY) or OtherAddresses().encode()
        self._others = OtherAddresses.decode(self._stored)
        paths = datapath.connections.sleeve.overlays
        self.udp_sources = UdpSources(
            context.options.port, paths, self.admits, self._upkeep.set_sleeve_senders
        )
        self._introduced: set[str] = set()
        self._introduced_at = -1
        self._seen: object = None
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def admits(self, ip: str) -> bool:
        return is_in_subnets(ip, self._subnets) or ip in self._list_hosts()

    def list_expected(self, ip: str) -> set[PeerName]:
        """The peers that may return from this address. It may have changed hands, so no others may."""
        names = self._others.find_peers(ip)
        return names and names & self._list_remembered_names()

    async def start(self) -> None:
        """Call this before the data path starts, so that a restart drops no frames of known hosts."""
        await self._update_firewall()
        self._tasks = [
            supervise("admitted hosts", self._follow),
            supervise("admitted UDP sources", self.udp_sources.follow),
        ]

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    def settle(self) -> None:
        state = (self._node.topology_changes, self._node.direct.addresses())
        if state != self._seen:
            self._seen = state
            self._changed.set()
            self.udp_sources.connections_changed()

    async def _follow(self) -> None:
        while True:
            self._changed.clear()
            self._remember_addresses()
            await self._update_firewall()
            await asyncio.sleep(_MIN_INTERVAL_S)
            await wait_for_event(self._changed, time_to_tick(_MAX_INTERVAL_S))

    def _remember_addresses(self) -> None:
        for connection in self._node.connections():
            announced = map(host_of, (connection.other_address, connection.source_address))
            self._others.record(connection.remote, host_of(connection.address), announced)
        self._others.retain(self._list_remembered_names())
        if (text := self._others.encode()) != self._stored:
            self._stored = text
            self._store.save_text(OTHER_ADDRESSES_KEY, text)

    def _list_remembered_names(self) -> set[PeerName]:
        return {name for name, _ in self._list_remembered()}

    async def _update_firewall(self) -> None:
        sources = list(self._subnets)
        for host in sorted(self._list_hosts()):
            with suppress(ValueError):  # a peer may report any text as an address
                ip = ipaddress.ip_address(host)
                if not is_in_subnets(host, self._subnets):
                    sources.append((Cidr6 if ip.version == 6 else Cidr)(int(ip), ip.max_prefixlen))
        await self._upkeep.set_peer_sources(tuple(sources))

    def _list_hosts(self) -> set[str]:
        targets = set(map(host_of, self._node.direct.addresses()))
        return targets | self._list_introduced() | {ip for _, ip in self._list_remembered()}

    def _list_introduced(self) -> set[str]:
        """The addresses of all connections in the mesh, and further ones that neighbours have announced.

        The result is kept until the topology changes, because each scanner's connection asks for it.
        """
        node = self._node
        if self._introduced_at != node.topology_changes:
            self._introduced_at = node.topology_changes
            addresses = {link.address for peer in node.peers() for link in peer.links}
            for connection in node.connections():
                addresses |= {connection.other_address, connection.source_address}
            self._introduced = set(map(host_of, addresses))
        return self._introduced
