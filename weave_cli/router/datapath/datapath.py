"""The data path: the host's bridge and devices, and the connections whose frames pass them.

Netlink and iptables are called in threads.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Collection, Mapping

from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.network import HostNetwork, release_ports
from weave_cli.net.addresses import Cidr
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.router.datapath.device_events import follow_devices
from weave_cli.router.datapath.filter_upkeep import FilterUpkeep
from weave_cli.router.datapath.host_upkeep import HostUpkeep
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.datapath.overlay.interface import PORT_FEATURE
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.datapath.port_upkeep import PortUpkeep
from weave_cli.router.datapath.settings import DataPathSettings, make_network_config
from weave_cli.router.datapath.sleeve.connection import sleeve_features
from weave_cli.router.datapath.vxlan.reasons import Obstacle
from weave_cli.router.datapath.vxlan.silent_peers import reset_silent_peers
from weave_cli.router.datapath.vxlan.traffic import TrafficMonitor
from weave_cli.router_api.report.devices import DeviceProblem, DeviceProblemCode
from weave_cli.router_api.report.mesh import FallbackCode

log = logging.getLogger(__name__)


class DataPath:
    """Owns the host's devices and the overlays. The mesh uses it through `connections`."""

    #: Set by `report_isolated_networks_to`. There is no default, so that missing wiring fails.
    _on_isolated_networks: Callable[[frozenset[int]], None]

    def __init__(self, settings: DataPathSettings, *, rng: random.Random) -> None:
        self._settings = settings
        config = make_network_config(settings)
        self.upkeep = HostUpkeep(config)
        self._tasks = Tasks("data path task failed")
        self.connections = OverlayConnections(
            settings, source=config.source, rng=rng, mtu=lambda: self.mtu, tasks=self._tasks
        )
        self.macs = self.connections.sleeve.taps.automatic.fdb
        self.isolated_networks = IsolatedNetworkManager(
            settings.name,
            settings.vxlan_port,
            lambda: self.mtu,
            self._apply_isolated_networks,
            tunnel=settings.tunnel,
            has_vxlan6=lambda: self.upkeep.network.vxlan6_index is not None,
            source=config.source,
            limit=settings.limit,
        )
        self.filters = FilterUpkeep(settings.limit, config.tunnel_filters, self.isolated_networks.changing)
        self._ports = PortUpkeep(self.filters.check_soon)
        self._traffic = TrafficMonitor(
            self.connections.vxlan.ends, self._list_vxlan_devices, self._check_path
        )
        #: Why this host must not use IPv6; empty if it may.
        self.ipv6_error = ""
        self._repair_tasks: tuple[asyncio.Task[None], ...] = ()

    def report_isolated_networks_to(self, on_isolated_networks: Callable[[frozenset[int]], None]) -> None:
        """Set the callback that gets the VNIs of this host's isolated networks. Required before `open`."""
        self._on_isolated_networks = on_isolated_networks

    def set_isolated_members(self, members: Mapping[int, frozenset[PeerName]]) -> None:
        """Set which other peers have each isolated network, by VNI."""
        self.connections.sleeve.taps.set_members(members)

    def set_network_subnets(self, subnets: tuple[Cidr, ...]) -> None:
        """Keep packets for these subnets from leaving by the default route."""
        self._tasks.start(self.upkeep.set_network_subnets(subnets))

    def forget_macs(self, peer: PeerName, macs: Mapping[int, Collection[bytes]]) -> None:
        """Forget these MAC addresses, by VNI, at `peer`, which may be the local peer."""
        self.connections.sleeve.taps.forget_macs(peer, macs)
        self.connections.kernel.forget_macs(peer, macs)

    def forget_all_macs(self, peers: frozenset[PeerName]) -> None:
        """Forget which MAC addresses are at these peers, until frames from them arrive."""
        self.connections.sleeve.taps.forget_all_macs(peers)
        self.connections.kernel.forget_all_macs(peers)

    def features(self) -> Mapping[str, str]:
        """Features to announce, besides the names of overlays."""
        return {PORT_FEATURE: str(self._settings.vxlan_port), **sleeve_features()}

    def list_device_problems(self) -> list[DeviceProblem]:
        """What other programs have changed, and the router does not or cannot restore."""
        devices = {
            DeviceProblemCode.MISSING_FILTERS: self.filters.unprotected,
            DeviceProblemCode.DETACHED: self._ports.detached,
        }
        return [{"Device": name, "Code": code} for code in devices for name in sorted(devices[code].values())]

    @property
    def mtu(self) -> int:
        return self.upkeep.network.mtu

    async def prepare(self, mtu: int | None = None) -> HostNetwork:
        """Set up the bridge, devices, sysctls and firewall rules. Raises HostError.

        `mtu` replaces the MTU of the settings.
        """
        await self.connections.sleeve.prepare()
        await asyncio.to_thread(release_ports, make_network_config(self._settings))
        network = await self.upkeep.prepare(mtu)
        self.ipv6_error = network.ipv6_error
        if network.ipv6_error:
            self.connections.sleeve.restrict_to_ipv4()
        obstacle = None
        if network.tunnel_error:
            code = FallbackCode.NO_WIREGUARD if network.lacks_wireguard else FallbackCode.OTHER
            obstacle = Obstacle(network.tunnel_error, code)
            log.warning("WireGuard is unavailable, using slower sleeve encryption: %s", network.tunnel_error)
        self.connections.use_tunnel(network.tunnel, obstacle)
        return network

    async def open(self) -> None:
        """Adopt the previous run's forwarding entries, start listening, and start the repair tasks."""
        network = self.upkeep.network
        await self.connections.kernel.open(
            has_tunnel=network.tunnel is not None, has_vxlan6=network.vxlan6_index is not None
        )
        self.connections.vxlan.open()
        await self.connections.sleeve.open(self.mtu)
        await self.isolated_networks.open()
        list_silent = self.connections.vxlan.list_silent_tunnels
        reset = self.connections.kernel.reset_peers
        device_listeners = (self._ports.on_device_changes, self.upkeep.on_device_changes)
        self._repair_tasks = (
            supervise("host network", lambda: self.upkeep.repair_forever(self.connections.resume)),
            supervise("device events", lambda: follow_devices(device_listeners)),
            supervise("IPv4 routes", lambda: self.upkeep.follow_routes(ipv6=False)),
            supervise("IPv6 routes", lambda: self.upkeep.follow_routes(ipv6=True)),
            supervise("bridge ports", self._ports.run),
            supervise("removed tc filters", self.filters.follow_removals),
            supervise("tc filters", self.filters.repair_forever),
            supervise("removed forwarding entries", self.connections.kernel.follow_removals),
            supervise("isolated networks", self.isolated_networks.repair_forever),
            supervise("VXLAN traffic", self._traffic.run),
            supervise("silent WireGuard peers", lambda: reset_silent_peers(list_silent, reset)),
        )

    async def set_mtu(self, mtu: int) -> None:
        """Change the MTU of all networks. Raises HostError; the repair tasks then try again."""
        try:
            await self.upkeep.set_mtu(mtu)
            await self.isolated_networks.apply_mtu()
        finally:
            self.connections.vxlan.set_mtu(mtu)

    def use_ipv6(self) -> None:
        """Prepare the devices for an IPv6 underlay. New connections wait until that is done."""
        self.connections.preparation = self._tasks.start(self.upkeep.use_ipv6(self._on_ipv6_ready))

    async def _on_ipv6_ready(self, network: HostNetwork) -> None:
        await self.isolated_networks.repair()
        await self.connections.resume(network)
        self._traffic.on_devices_changed()

    async def close(self) -> None:
        """Close sockets and timers. Devices, entries and rules stay, so containers stay connected."""
        for task in self._repair_tasks:
            task.cancel()
        self.connections.clear()
        await asyncio.gather(*self._repair_tasks, self._tasks.wait(), return_exceptions=True)
        self.connections.vxlan.close()
        await self.connections.kernel.close()
        await self.connections.sleeve.close()

    def _list_vxlan_devices(self) -> list[str]:
        networks = (AUTOMATIC, *self.isolated_networks.isolated_networks)
        has_vxlan6 = self.upkeep.network.vxlan6_index is not None
        return [each.vxlan for each in networks] + [each.vxlan6 for each in networks if has_vxlan6]

    def _check_path(self, conn_id: int) -> None:
        """Check a VXLAN path that carries traffic.

        Without a working sleeve, only its MTU is tested: leaving VXLAN early would close the connection.
        """
        self.connections.vxlan.drive(conn_id, lambda overlay, _: overlay.on_traffic())
        if (sleeve := self.connections.sleeve.overlays.get(conn_id)) and sleeve.is_working:
            self.connections.vxlan.drive(conn_id, lambda overlay, now: overlay.check(now))

    async def _apply_isolated_networks(
        self, networks: frozenset[Network], changed: frozenset[Network]
    ) -> Mapping[Network, HostError]:
        self._traffic.on_devices_changed()
        await self.connections.kernel.set_networks(networks, changed)
        errors = await self.connections.sleeve.taps.set_networks(networks, changed, self.mtu)
        self._on_isolated_networks(frozenset(network.vni for network in networks))
        return errors
