"""Runs the MTU agreement: measures the routes to neighbours, announces the limit, and applies the result."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Collection
from typing import Final, Protocol

from weave_cli.base.errors import HostError
from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.tasks import time_to_tick, wait_for_event
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.devices.bridge_ports import find_container_mtu
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.devices.tunnel_routes import set_tunnel_routes
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.netlink.route_mtu import read_route_mtu
from weave_cli.host.netlink.routes import read_underlay_mtu
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.datapath.mtu.agreement import MtuAgreement, Observation, decode_limits, encode_limits
from weave_cli.router.datapath.mtu.channel import Announcement, MtuChannel
from weave_cli.router.datapath.vxlan.wireguard import tunnel_address
from weave_cli.router_api.report.mtu import MtuReport, PeerMtu

log = logging.getLogger(__name__)

#: Stored, so that containers start with the right MTU after a reboot, whichever hosts are up.
_LIMITS_KEY: Final = "mtu_limits"
_INTERVAL_S: Final = 20.0
#: After a change, the topology and ICMP errors may follow within this time.
_SOON_S: Final = 2.0
#: The minimum time between two updates, for each host: an update takes longer in a larger mesh.
_PAUSE_PER_HOST_S: Final = 0.025
#: While a large mesh forms, updates in quick succession read only the routes to new neighbours.
_ROUTES_LIFETIME_PER_PAIR_S: Final = 0.01
_MAX_ROUTES_LIFETIME_S: Final = 15.0


class MtuUsers(Protocol):
    """Who depends on the MTU: the other hosts that are expected to return, and the plugin."""

    def list_watched(self) -> Collection[PeerName]: ...
    def has_mtu_keeper(self) -> bool: ...


class MtuService:
    """Keeps the data path at the MTU that the hosts agree on."""

    def __init__(
        self, context: RouterContext, datapath: DataPath, users: MtuUsers, *, expects_ipv6: bool
    ) -> None:
        """expects_ipv6: the first connection will probably be by IPv6, whose headers are longer."""
        self._users = users
        self._context = context
        self._datapath = datapath
        self._changed = asyncio.Event()
        self.channel = MtuChannel(context.uid, lambda: context.node.map_uids().values(), self.update_soon)
        datapath.connections.report_mtu_evidence_to(self.update_soon)
        #: None until this host has met another one.
        self._stored = context.store.find_text(_LIMITS_KEY)
        self._agreement = MtuAgreement(
            context.options.mtu, decode_limits(self._stored or "{}"), is_limited=bool(context.limit.names)
        )
        self._expects_ipv6 = expects_ipv6
        self._uplink = 0
        #: By connection ID; None without a route.
        self._route_mtus: dict[int, int | None] = {}
        self._routes_read_at = float("-inf")
        self._seen: Observation | None = None
        #: The largest MTU of running containers at the last reading; 0 if there were none.
        self._container_mtu = 0
        #: The routes that were last set in the tunnel; None while those of an earlier run may exist.
        self._tunnel_routes: dict[str, int] | None = None
        self._routed_tunnel: Tunnel | None = None

    async def choose_initial(self) -> int:
        """Return the MTU to start with. Raises HostError."""
        self._container_mtu = await asyncio.to_thread(find_container_mtu, 0)
        current = read_network_mtu(bridge.mtu) if (bridge := read_bridge()) else 0
        self._decide(await asyncio.to_thread(read_underlay_mtu), current)
        return self._agreement.mtu

    def update_soon(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        """Update the MTU after each change, and regularly because routes change. Runs until cancelled."""
        has_changed = True
        while True:
            self._changed.clear()
            try:
                await self._update()
            except (HostError, OSError) as error:  # the data path's repair loops try again
                log.error("cannot change the MTU: %s", error)
            await asyncio.sleep(_PAUSE_PER_HOST_S * self._context.node.count_peers())
            is_unsettled = has_changed or self._agreement.is_rising or self._find_kept() > 0
            delay_s = _SOON_S if is_unsettled else time_to_tick(_INTERVAL_S)
            has_changed = await wait_for_event(self._changed, delay_s)

    def report(self) -> MtuReport | None:
        """Describe the MTU; None while the router starts."""
        if (seen := self._seen) is None:
            return None
        mtu = self._agreement.mtu
        is_explicit = self._context.options.mtu is not None
        announced = {name: host for name, host in seen.hosts.items() if host is not None}
        theirs = {name: host.mtu for name, host in announced.items()}
        cause = self._agreement.find_cause()
        return MtuReport(
            Value=mtu,
            IsExplicit=is_explicit,
            Uplink=seen.uplink,
            HasIpv6=seen.has_ipv6 or any(host.has_ipv6 for host in announced.values()),
            LoweredFor="" if cause is None else self._label(cause),
            Wanted=self._agreement.wanted,
            Narrowest=min((seen.uplink, *seen.paths.values())),
            Kept=self._find_kept(),
            KeptBy=sorted(map(self._label, self._agreement.list_keepers(seen))),
            Mismatches=[
                PeerMtu(
                    Name=format_peer_name(name),
                    NickName=self._label(name),
                    Mtu=other,
                    IsExplicit=name in announced and announced[name].is_explicit,
                )
                for name, other in sorted(theirs.items())
                if other != mtu
            ],
        )

    def _find_kept(self) -> int:
        """The MTU that this host's running containers keep instead of the wanted one; otherwise 0."""
        agreement = self._agreement
        return 0 if agreement.kept == agreement.wanted else agreement.kept

    async def _update(self) -> None:
        # Listing many containers is slow, and the plugin keeps them right once it has lowered them.
        if not self._users.has_mtu_keeper() or self._container_mtu > self._datapath.mtu:
            self._container_mtu = await asyncio.to_thread(find_container_mtu, 0)
        seen = self._decide(self._datapath.upkeep.network.underlay_mtu, self._datapath.mtu)
        self._save(seen)
        before = self._datapath.mtu
        mtu = self._agreement.mtu
        self._announce(seen)
        if mtu != before:
            cause = self._agreement.find_cause()
            reason = "" if cause is None else f", for host {self._label(cause)}"
            log.info("changing the MTU from %d to %d%s", before, mtu, reason)
            self._container_mtu = max(before, self._container_mtu)
            await self._datapath.set_mtu(mtu)
        if tunnel := self._datapath.upkeep.network.tunnel:
            await self._route_narrow_paths(tunnel)

    async def _route_narrow_paths(self, tunnel: Tunnel) -> None:
        paths = self._agreement.list_narrow_paths()
        routes = {tunnel_address(name): mtu + VXLAN_OVERHEAD for name, mtu in paths.items()}
        # Each repair of the host's network describes the tunnel again. It may have lost its routes.
        if routes != self._tunnel_routes or (routes and tunnel is not self._routed_tunnel):
            await asyncio.to_thread(set_tunnel_routes, tunnel.index, routes)
            if routes and routes != self._tunnel_routes:
                limits = ", ".join(f"{mtu} bytes to {self._label(name)}" for name, mtu in paths.items())
                log.info("limiting packets in WireGuard: %s", limits)
            self._tunnel_routes = routes
            self._routed_tunnel = tunnel

    def _decide(self, underlay_mtu: int, current: int) -> Observation:
        node = self._context.node
        upkeep = self._datapath.upkeep
        # While the default route is gone, the underlay's MTU is that of the narrowest device, even if unused.
        self._uplink = max(self._uplink, upkeep.subtract_headers(underlay_mtu))
        is_guessing_ipv6 = self._expects_ipv6 and self._stored is None
        self._seen = Observation(
            uplink=self._uplink - (IPV6_OVERHEAD if is_guessing_ipv6 else 0),
            has_ipv6=upkeep.has_ipv6_networks(),
            current=current,
            containers=self._container_mtu,
            has_mtu_keeper=self._users.has_mtu_keeper(),
            hosts={
                name: self.channel.find(uid)
                for name, uid in node.map_uids().items()
                if name != self._context.name
            },
            owners=self._users.list_watched(),
            paths=self._measure_paths(),
        )
        self._agreement.update(self._seen, asyncio.get_running_loop().time())
        return self._seen

    def _measure_paths(self) -> dict[PeerName, int]:
        connections = self._datapath.connections
        neighbours = connections.list_neighbours()
        now = self._context.clock()
        lifetime_s = min(_ROUTES_LIFETIME_PER_PAIR_S * math.comb(len(neighbours), 2), _MAX_ROUTES_LIFETIME_S)
        if self._agreement.is_rising or now >= self._routes_read_at + lifetime_s:
            self._route_mtus.clear()
            self._routes_read_at = now
        paths = {}
        for neighbour in neighbours:
            if neighbour.conn_id not in self._route_mtus:
                self._route_mtus[neighbour.conn_id] = read_route_mtu(
                    neighbour.address,
                    neighbour.udp_port,
                    source=connections.vxlan.source or None,
                    probes=self._agreement.is_rising,
                )
            if (route_mtu := self._route_mtus[neighbour.conn_id]) is not None:
                extra = IPV6_OVERHEAD if is_ipv6(neighbour.address) else 0
                paths[neighbour.name] = self._datapath.upkeep.subtract_headers(route_mtu) - extra
        return paths

    def _announce(self, seen: Observation) -> None:
        announcement = Announcement(
            limit=max(self._agreement.limit, 0),
            mtu=self._agreement.mtu,
            is_explicit=self._context.options.mtu is not None,
            has_ipv6=seen.has_ipv6,
            kept=self._agreement.kept,
        )
        if self.channel.announce(announcement):
            self._context.pump.run()

    def _save(self, seen: Observation) -> None:
        if self._stored is None and not seen.hosts:
            return
        is_first = self._stored is None
        text = encode_limits(self._agreement.list_limiting())
        if text != self._stored:
            self._stored = text
            self._context.store.save_text(_LIMITS_KEY, text)
            self._context.pump.run()
        if is_first:  # the guess about IPv6 has ended
            self.update_soon()

    def _label(self, name: PeerName) -> str:
        return escape_line(self._context.node.nickname_of(name)) or format_peer_name(name)
