"""Creates this host's isolated networks when containers need them, and removes unused ones.

Nothing is stored. After a restart, the networks are found from their devices; after a reboot there are none
until containers start. Netlink is called in threads.

The host has no address on the bridges of isolated networks, answers no ARP there, and drops what would be
routed from or to them. The automatic network has the same kinds of devices. Every host has it, so it is the
only network on which hosts relay broadcasts, send heartbeats and have addresses on the bridge itself.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.tasks import time_to_tick
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.bridge_ports import find_bridge_mtu
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.devices.wireguard import TunnelSettings
from weave_cli.host.netlink.links import find_link, get_link
from weave_cli.host.network import ensure_ports, list_isolated_networks, remove_network
from weave_cli.host.system.sysctls import ensure_sysctls
from weave_cli.net.network_limit import Admitted, NetworkLimit
from weave_cli.net.networks import Network, derive_isolated_network
from weave_cli.net.only_networks import Use
from weave_cli.router.datapath.overlay.device_macs import isolated_device_macs

log = logging.getLogger(__name__)

#: Seconds between two checks of the devices.
_INTERVAL_S: Final = 20.0
#: An unused network is kept this long, so that a recreated container finds it.
_IDLE_S: Final = 60.0
#: After `ensure`, a network cannot be dropped for this long: its container is about to be attached.
_ATTACH_GRACE_S: Final = 2.0

#: Gets all networks, and connects those of them whose devices are new to the data path. Returns those that
#: failed.
OnChange = Callable[[frozenset[Network], frozenset[Network]], Awaitable[Mapping[Network, HostError]]]


class IsolatedNetworkManager:
    """Tracks this host's isolated networks and when each was last used."""

    def __init__(
        self,
        us: PeerName,
        udp_port: int,
        mtu: Callable[[], int],
        on_change: OnChange,
        *,
        tunnel: TunnelSettings | None,
        has_vxlan6: Callable[[], bool],
        source: str | None,
        limit: NetworkLimit,
        idle_s: float = _IDLE_S,
    ) -> None:
        """Start with no isolated networks.

        `mtu` returns the bridge MTU; it is not called before `open`.

        `tunnel` is the WireGuard device, if any. `source` is the address that VXLAN devices send from.
        """
        self._us = us
        self._udp_port = udp_port
        self._mtu = mtu
        self._on_change = on_change
        self._tunnel = tunnel
        self._has_vxlan6 = has_vxlan6
        self._source = source
        self.limit = limit
        #: What the filters of each network admit.
        self._admitted: dict[Network, Admitted] = {}
        self._errors: Mapping[Network, HostError] = {}
        self._idle_s = idle_s
        self._used_at: dict[Network, float] = {}
        self._reserved_until: dict[Network, float] = {}
        #: Held while devices are created, changed or removed.
        self.changing = asyncio.Lock()
        self._is_open = asyncio.Event()

    @property
    def isolated_networks(self) -> frozenset[Network]:
        return frozenset(self._used_at)

    async def open(self) -> None:
        """Adopt the networks of the previous run."""
        for network in await asyncio.to_thread(list_isolated_networks):
            try:
                await asyncio.to_thread(self._create_devices, network)
                self._used_at[network] = read_steady()
            except HostError as error:
                log.error("isolated network %06x: %s", network.vni, error)
        if self._used_at:
            await self._connect(*self._used_at)
        self._is_open.set()

    async def ensure(self, key: str) -> Network:
        """Create the network for this key if necessary. Waits until the data path is open.

        Raises UsageError for an invalid or unlisted key, and HostError if another network has the same VNI.
        """
        async with self.hold(key) as network:
            self._reserved_until[network] = read_steady() + _ATTACH_GRACE_S
        return network

    @asynccontextmanager
    async def hold(self, key: str) -> AsyncIterator[Network]:
        """Like `ensure`, for a caller that adds its port to the bridge within the block."""
        network = derive_isolated_network(key)
        await self._is_open.wait()
        if not self.limit.find_admitted(key):
            self.limit.refuse(Use.OTHER_NETWORK)
        async with self.changing:
            if not self._is_current(network):
                creation = asyncio.create_task(self._create(network))
                try:
                    await asyncio.shield(creation)
                finally:
                    # A cancelled creation would lose its open TAP device, whose name then stays taken.
                    await asyncio.wait((creation,))
            self._used_at[network] = read_steady()
            yield network

    async def _create(self, network: Network) -> None:
        await asyncio.to_thread(self._create_devices, network)
        self._used_at[network] = read_steady()
        await self._connect(network)
        if error := self._errors.get(network):
            raise error
        log.info("network %s is isolated network %06x", network.key, network.vni)

    async def drop(self, key: str) -> bool:
        """Remove the network's devices; False if there are none, or a container uses them."""
        network = derive_isolated_network(key)
        # Removing devices while `open` adopts them would stop the router.
        await self._is_open.wait()
        # A request is cancelled when its client disconnects. The thread would still remove the devices, and
        # the data path would then fail to connect this network whenever another one is created.
        return await asyncio.shield(self._drop(network))

    async def _drop(self, network: Network) -> bool:
        async with self.changing:
            if read_steady() < self._reserved_until.get(network, 0.0):
                return False  # a container is about to be attached
            return await self._remove(network)

    async def apply_mtu(self) -> None:
        """Give the devices of all networks the current MTU. Raises HostError."""
        async with self.changing:
            for network in self._used_at:
                await asyncio.to_thread(self._create_devices, network)

    async def _correct_mtus(self) -> None:
        """Lower bridges whose last larger container is gone, and undo changes by other programs."""
        for network in self._used_at:
            actual = get_link(network.bridge).mtu
            if actual == self._mtu():
                continue
            if actual != await asyncio.to_thread(find_bridge_mtu, network.bridge, self._mtu()):
                await asyncio.to_thread(self._create_devices, network)

    async def repair_forever(self) -> None:
        while True:
            await asyncio.sleep(time_to_tick(_INTERVAL_S))
            try:
                await self.repair()
            except (HostError, OSError) as error:
                log.error("%s", error)

    async def repair(self) -> None:
        """Repair missing devices, and remove networks that have been idle for too long."""
        if not self._used_at:
            return
        async with self.changing:
            now = read_steady()
            is_used = await asyncio.to_thread(list_isolated_networks)
            for network, used_at in list(self._used_at.items()):
                if is_used.get(network):
                    self._used_at[network] = now
                elif now - used_at > self._idle_s:
                    await self._remove(network)
            for network in self._used_at:
                ensure_sysctls(network)  # `sysctl --system` and udev reset them
            broken = [network for network in self._used_at if not self._is_current(network)]
            for network in broken:
                log.warning("repairing missing or changed devices of isolated network %06x", network.vni)
                await asyncio.to_thread(self._create_devices, network)
            await self._correct_mtus()
            if broken:
                await self._connect(*broken)

    async def _remove(self, network: Network) -> bool:
        if not await asyncio.to_thread(remove_network, network):
            if not is_link_present(network.bridge):
                self._used_at.pop(network, None)
            return False
        self._used_at.pop(network, None)
        self._reserved_until.pop(network, None)
        self._admitted.pop(network, None)
        log.info("removed unused isolated network %06x", network.vni)
        await self._connect()
        return True

    async def _connect(self, *changed: Network) -> None:
        """Tell the data path which networks exist. Those that have failed before get another try."""
        networks = self.isolated_networks
        self._errors = await self._on_change(networks, networks & {*changed, *self._errors})

    def _is_current(self, network: Network) -> bool:
        if network in self._errors:
            return False
        admitted = self.limit.find_admitted(network.key)
        return self._is_ready(network) and self._admitted.get(network) == admitted

    def _is_ready(self, network: Network) -> bool:
        ports = network.uplinks if self._has_vxlan6() else (network.vxlan, network.tap)
        bridge = find_link(network.bridge)
        if network not in self._used_at or bridge is None or not bridge.is_up:
            return False
        return all(port and port.is_up and port.master == bridge.index for port in map(find_link, ports))

    def _create_devices(self, network: Network) -> None:
        bridge_mac, vxlan_mac = isolated_device_macs(self._us, network.vni)
        ensure_bridge(
            bridge_mac, self._mtu(), network, device_mtu=find_bridge_mtu(network.bridge, self._mtu())
        )
        admitted = self.limit.find_admitted(network.key)
        _, _, failed_sysctls = ensure_ports(
            network,
            vxlan_mac,
            self._mtu(),
            self._udp_port,
            self._tunnel,
            has_vxlan6=self._has_vxlan6(),
            source=self._source,
            admitted=admitted,
        )
        self._admitted[network] = admitted
        if failed_sysctls:
            log.warning("cannot set sysctls: %s", ", ".join(failed_sysctls))
