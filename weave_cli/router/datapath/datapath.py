"""The data path: the host's bridge and devices, and the connections whose frames pass them.

Netlink and iptables are called in threads.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Collection, Mapping

from weave_cli.base.names import PeerName
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.network import HostNetwork, release_ports
from weave_cli.net.networks import Network
from weave_cli.router.datapath.host_upkeep import HostUpkeep, follow_guests
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.datapath.port_upkeep import keep_ports_guarded
from weave_cli.router.datapath.settings import DataPlaneSettings, make_network_config
from weave_cli.router.datapath.sleeve.connection import sleeve_features
from weave_cli.router.datapath.vxlan.requirements import PORT_FEATURE

log = logging.getLogger(__name__)


class DataPlane:
    """Opens and closes it all; `connections` has what the mesh asks of it."""

    def __init__(self, settings: DataPlaneSettings, *, rng: random.Random) -> None:
        self._settings = settings
        config = make_network_config(settings)
        self.upkeep = HostUpkeep(config)
        self._tasks = Tasks("the data path could not do its work")
        self.connections = OverlayConnections(settings, rng=rng, mtu=lambda: self.mtu, tasks=self._tasks)
        self.connections.vxlan.source = config.source or ""
        self.macs = self.connections.sleeve.taps.automatic.fdb
        self.isolated_networks = IsolatedNetworkManager(
            settings.name,
            settings.vxlan_port,
            lambda: self.mtu,
            self._follow_isolated_networks,
            tunnel=settings.tunnel,
            has_vxlan6=lambda: self.upkeep.network.vxlan6_index is not None,
            source=config.source,
        )
        #: Why this host must not use IPv6; empty if it may.
        self.ipv6_problem = ""
        self._keepers: tuple[asyncio.Task[None], ...] = ()
        self._on_isolated_networks: Callable[[frozenset[int]], None] = lambda vnis: None

    def report_isolated_networks_to(self, on_isolated_networks: Callable[[frozenset[int]], None]) -> None:
        """Set the callback for changes of this host's isolated networks, which gets their numbers."""
        self._on_isolated_networks = on_isolated_networks

    def set_isolated_members(self, members: Mapping[int, frozenset[PeerName]]) -> None:
        """Which other peers have which isolated networks, by number."""
        self.connections.sleeve.taps.set_members(members)

    def forget_macs(self, peer: PeerName, macs: Mapping[int, Collection[bytes]]) -> None:
        """These MAC addresses, by network number, are no longer at that peer, who may be us."""
        self.connections.sleeve.taps.forget_macs(peer, macs)
        self.connections.kernel.forget_macs(peer, macs)

    def forget_all_macs(self, peers: frozenset[PeerName]) -> None:
        """Forget which MAC addresses are at these peers, until frames from them arrive."""
        self.connections.sleeve.taps.forget_all_macs(peers)
        self.connections.kernel.forget_all_macs(peers)

    def features(self) -> Mapping[str, str]:
        """Features to announce, besides the names of overlays."""
        return {PORT_FEATURE: str(self._settings.vxlan_port), **sleeve_features()}

    @property
    def mtu(self) -> int:
        return self.upkeep.network.mtu

    @property
    def sleeve_pid(self) -> int | None:
        """Process id of the sleeve process; None if it does not run."""
        return self.connections.sleeve.process.pid

    async def prepare(self) -> HostNetwork:
        """Make bridge, devices, sysctls and firewall rules. Raises HostError with the reason."""
        await self.connections.sleeve.prepare()
        await asyncio.to_thread(release_ports, make_network_config(self._settings))
        network = await self.upkeep.prepare()
        self.ipv6_problem = network.ipv6_problem
        if network.ipv6_problem:
            self.connections.sleeve.keep_to_ipv4()
        self.connections.use_tunnel(network.tunnel, network.tunnel_problem)
        if network.tunnel_problem:
            log.warning("the router encrypts frames, which is slower: %s", network.tunnel_problem)
        return network

    async def open(self) -> None:
        """Take over the entries of an earlier run, start listening, and keep the host's network in order."""
        network = self.upkeep.network
        await self.connections.kernel.open(
            has_tunnel=network.tunnel is not None, has_vxlan6=network.vxlan6_index is not None
        )
        self.connections.vxlan.open()
        await self.connections.sleeve.open(self.mtu)
        await self.isolated_networks.open()
        self._keepers = (
            self._tasks.begin(self.upkeep.keep_up(self.connections.resume)),
            self._tasks.begin(follow_guests(lambda: self.mtu)),
            self._tasks.begin(keep_ports_guarded()),
            self._tasks.begin(self.isolated_networks.keep_up()),
        )

    def use_ipv6(self) -> None:
        """Hosts are connected by IPv6 from now on; new connections wait until the devices are ready."""
        self.connections.vxlan.uses_ipv6 = True
        self.connections.preparation = self._tasks.begin(self.upkeep.use_ipv6(self._follow_ipv6))

    async def _follow_ipv6(self, network: HostNetwork) -> None:
        await self.isolated_networks.look_after()
        await self.connections.resume(network)

    async def close(self) -> None:
        """Close sockets and timers. Devices, entries and rules stay, so containers keep talking."""
        for keeper in self._keepers:
            keeper.cancel()
        self.connections.clear()
        await self._tasks.ended()
        self.connections.vxlan.close()
        await self.connections.kernel.close()
        await self.connections.sleeve.close()

    async def _follow_isolated_networks(self, isolated_networks: frozenset[Network]) -> None:
        await self.connections.kernel.set_networks(isolated_networks)
        await self.connections.sleeve.taps.set_networks(isolated_networks, self.mtu)
        self._on_isolated_networks(frozenset(network.vni for network in isolated_networks))
