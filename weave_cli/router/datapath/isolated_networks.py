"""Manages the isolated networks of this host: makes one when a container needs it, removes it when it is
unused.

Nothing is stored. After a restart the devices tell which networks there are; after a reboot there are none
until containers start. Netlink is called in threads.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import PeerName
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.devices.wireguard import TunnelSettings
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.network import ensure_ports, list_isolated_networks, remove_network
from weave_cli.net.networks import Network, derive_isolated_network
from weave_cli.router.datapath.overlay.device_macs import isolated_device_macs

log = logging.getLogger(__name__)

#: Seconds between two checks of the devices.
_INTERVAL_S: Final = 20.0
#: A network without containers is removed after these seconds, so that a recreated container finds it.
_IDLE_S: Final = 60.0
#: Time between `ensure` and the container that it is for.
_JUST_NOW_S: Final = 2.0

#: Connects these networks to the data path; called again after devices were made anew.
Follow = Callable[[frozenset[Network]], Awaitable[None]]


class IsolatedNetworkManager:
    """The networks of this host, and since when no container has used them."""

    def __init__(
        self,
        us: PeerName,
        udp_port: int,
        mtu: Callable[[], int],
        follow: Follow,
        *,
        tunnel: TunnelSettings | None = None,
        has_vxlan6: Callable[[], bool] = lambda: False,
        source: str | None = None,
        idle_s: float = _IDLE_S,
    ) -> None:
        """mtu: returns that of bridges, once `open` was called. tunnel: for hosts with our password.

        source: the address that VXLAN devices send from.
        """
        self._us = us
        self._udp_port = udp_port
        self._mtu = mtu
        self._follow = follow
        self._tunnel = tunnel
        self._has_vxlan6 = has_vxlan6
        self._source = source
        self._idle_s = idle_s
        self._used_at: dict[Network, float] = {}
        self._awaited: dict[Network, float] = {}
        self._changing = asyncio.Lock()
        self._is_open = asyncio.Event()

    @property
    def isolated_networks(self) -> frozenset[Network]:
        return frozenset(self._used_at)

    async def open(self) -> None:
        """Take over the networks of an earlier run."""
        for network in await asyncio.to_thread(list_isolated_networks):
            try:
                await asyncio.to_thread(self._make, network)
                self._used_at[network] = time.monotonic()
            except HostError as error:
                log.error("isolated network %06x: %s", network.vni, error)
        if self._used_at:
            await self._follow(self.isolated_networks)
        self._is_open.set()

    async def ensure(self, key: str) -> Network:
        """Make the network of this key ready for containers; waits for the data path.

        Raises UsageError for an invalid key, HostError if another network has its number.
        """
        network = derive_isolated_network(key)
        await self._is_open.wait()
        async with self._changing:
            if not self._is_ready(network):
                await asyncio.to_thread(self._make, network)
                self._used_at[network] = time.monotonic()
                await self._follow(self.isolated_networks)
                log.info("network %s is isolated network %06x", key, network.vni)
            self._used_at[network] = now = time.monotonic()
            self._awaited[network] = now + _JUST_NOW_S
        return network

    async def drop(self, key: str) -> bool:
        """Remove the network's devices; False if there are none, or a container uses them."""
        network = derive_isolated_network(key)
        # While they are being taken over, their absence would end the router.
        await self._is_open.wait()
        async with self._changing:
            if time.monotonic() < self._awaited.get(network, 0.0):
                return False  # a container is about to be attached
            return await self._remove(network)

    async def keep_up(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL_S)
            try:
                await self.look_after()
            except (HostError, OSError) as error:
                log.error("%s", error)

    async def look_after(self) -> None:
        """Make again what somebody removed, and remove what has been unused for long."""
        if not self._used_at:
            return
        async with self._changing:
            now = time.monotonic()
            is_used = await asyncio.to_thread(list_isolated_networks)
            for network, used_at in list(self._used_at.items()):
                if is_used.get(network):
                    self._used_at[network] = now
                elif now - used_at > self._idle_s:
                    await self._remove(network)
            remade = [network for network in self._used_at if not self._is_ready(network)]
            for network in remade:
                log.warning("devices of isolated network %06x were gone or changed: repaired", network.vni)
                await asyncio.to_thread(self._make, network)
            if remade:
                await self._follow(self.isolated_networks)

    async def _remove(self, network: Network) -> bool:
        if not await asyncio.to_thread(remove_network, network):
            if not is_link_present(network.bridge):
                self._used_at.pop(network, None)
            return False
        self._used_at.pop(network, None)
        self._awaited.pop(network, None)
        log.info("isolated network %06x has no containers here any more: removed", network.vni)
        await self._follow(self.isolated_networks)
        return True

    def _is_ready(self, network: Network) -> bool:
        ports = network.uplinks if self._has_vxlan6() else (network.vxlan, network.tap)
        if network in self._used_at and all(map(is_link_present, ports)):
            with suppress(OSError):
                return read_mtu(network.bridge) == self._mtu()
        return False

    def _make(self, network: Network) -> None:
        bridge_mac, vxlan_mac = isolated_device_macs(self._us, network.vni)
        ensure_bridge(bridge_mac, self._mtu(), network)
        ensure_ports(
            network,
            vxlan_mac,
            self._mtu(),
            self._udp_port,
            self._tunnel,
            has_vxlan6=self._has_vxlan6(),
            source=self._source,
        )
