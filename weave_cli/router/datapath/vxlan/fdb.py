"""Keeps the forwarding entries of the VXLAN devices, and the peers of the WireGuard device, in line with the
plan.

`tell(conn_id, vxlan_mode)` reports what the kernel carries to each neighbour. Netlink is called in one
thread.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final, TypeVar

from weave_cli.base.errors import HostError
from weave_cli.base.names import PeerName
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.fdb import extend_fdb, forget_hosts, forget_learned, read_fdb, reconcile_fdb
from weave_cli.host.devices.wireguard import read_endpoints, reconcile_peers
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.net.overlays import Forwarding, TunnelPeer
from weave_cli.router.datapath.overlay.interface import Neighbour, VxlanMode
from weave_cli.router.datapath.vxlan.forwarding import ForwardingPlan

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Check again after these seconds what the kernel learned: a neighbour switches overlays a moment after us,
#: and what it sends meanwhile teaches our kernel a path that does not work.
_SECOND_LOOKS_S: Final = (1.0, 4.0)
#: The same after a connection ended: the other end, or its restarted router, may go on for a minute.
_LAST_LOOKS_S: Final = (*_SECOND_LOOKS_S, 15.0, 75.0)
#: How long a peer without a connection is not reached through others: it may be coming back.
_RETURN_S: Final = 5.0
#: For so long after reading the kernel's entries, those of new connections are simply added.
_TRUSTED_S: Final = 30.0


class VxlanFdb:
    """Methods raise HostError or OSError if the kernel refuses; failures of later steps are logged."""

    def __init__(
        self,
        *,
        linger_s: float,
        may_inherit: Callable[[str], bool],
        tell: Callable[[int, VxlanMode], None],
    ) -> None:
        """`linger_s`: how long frames still go to a neighbour whose connection ended.

        `may_inherit`: whether an earlier run's entry for that IP address is still valid.
        """
        self._linger_s = linger_s
        self._may_inherit = may_inherit
        self._tell = tell
        self._plan = ForwardingPlan()
        self._neighbours: dict[int, Neighbour] = {}
        self._told: dict[int, VxlanMode] = {}
        self._networks: tuple[Network, ...] = (AUTOMATIC,)
        self._tasks = Tasks("cannot change what the VXLAN device carries")
        self._delayed: set[asyncio.Task[None]] = set()
        #: Held by the current update; at most one more waits for it.
        self._speaking = asyncio.Lock()
        self._turn: asyncio.Task[None] | None = None
        self._rests_until = 0.0
        #: What the devices were told last, and until when we rely on their having it.
        self._applied: dict[str, Forwarding] = {}
        self._trusted_until = 0.0
        self._has_tunnel = self._has_vxlan6 = False
        #: What the WireGuard device was told last.
        self._admitted: dict[str, TunnelPeer | None] = {}
        self._indirect: frozenset[PeerName] = frozenset()
        self._is_leaving = False
        # A single thread, so that the last update wins.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="entries")

    async def open(self, *, has_tunnel: bool, has_vxlan6: bool = False) -> None:
        """Take over the entries of an earlier run for a while."""
        self._has_tunnel, self._has_vxlan6 = has_tunnel, has_vxlan6
        devices = self._list_devices(AUTOMATIC)
        present = [entry for device in devices for entry in await self._in_thread(read_fdb, device)]
        hosts = await self._in_thread(read_endpoints) if has_tunnel else {}
        ours = (one.entry for one in present if one.is_ours)
        self._plan.inherit((entry for entry in ours if self._may_inherit(entry.address)), hosts)
        await self.apply()
        self._later(self._linger_s, lambda: self._plan.inherit(()))
        self._look_after(self._linger_s)

    async def close(self) -> None:
        """Entries stay, so containers keep talking, and the next run takes them over."""
        for task in self._delayed:
            task.cancel()
        # remove the entries of connections that ended just now
        await self._tasks.ended()
        if self._turn is not None:
            await asyncio.gather(self._turn, return_exceptions=True)
        self._thread.shutdown()

    async def begin(self, neighbour: Neighbour) -> None:
        """A connection began; heartbeats can be sent when this returns."""
        self._neighbours[neighbour.conn_id] = neighbour
        self._plan.add(neighbour)
        await self._update()

    async def admit(self, conn_id: int, peer: TunnelPeer) -> None:
        """The neighbour may use the tunnel."""
        self._plan.admit(conn_id, peer)
        await self._update()

    def expel(self, host: str) -> None:
        """Remove from the tunnel what ended connections left to the host at this IP address."""
        before = self._plan.wanted_peers()
        self._plan.expel(host)
        if self._plan.wanted_peers() != before:
            log.info("%s may not use the tunnel any more", host)
            self._soon()

    async def carry(self, conn_id: int) -> None:
        """VXLAN works on this connection."""
        self._plan.carry(conn_id)
        await self._update()

    def hold(self, conn_id: int) -> None:
        """VXLAN is silent on this connection."""
        self._plan.hold(conn_id)
        self._soon()
        for delay_s in _SECOND_LOOKS_S:
            self._later(delay_s)

    def end(self, conn_id: int, *, lingers: bool) -> None:
        """The connection ended; with `lingers`, frames still get through."""
        self._neighbours.pop(conn_id, None)
        self._told.pop(conn_id, None)
        if lingers:
            self._plan.end(conn_id)
            self._later(self._linger_s, lambda: self._plan.remove(conn_id))
            self._look_after(self._linger_s)
            self.set_indirect(self._indirect)
        else:
            self._plan.remove(conn_id)
            self._soon()
            self._look_after(0)

    def set_indirect(self, names: frozenset[PeerName]) -> None:
        """These peers are reachable through others, so they need no entries without a connection."""
        self._indirect = names
        if not self._is_leaving and self._plan.lingers(names):
            self._is_leaving = True
            self._later(_RETURN_S, self._leave)
            self._look_after(_RETURN_S)

    def set_relays(self, names: frozenset[PeerName]) -> None:
        if names == self._plan.relays:
            return
        before = self._plan.wanted()
        self._plan.set_relays(names)
        if self._plan.wanted() != before:
            self._soon()

    async def resume(self, *, has_tunnel: bool, has_vxlan6: bool = False) -> None:
        """Devices were made anew: what the old ones were told is gone."""
        self._has_tunnel, self._has_vxlan6 = has_tunnel, has_vxlan6
        self._admitted = {}
        await self.apply()

    async def set_networks(self, isolated: Iterable[Network]) -> None:
        """The VXLAN devices of all networks carry to the same neighbours."""
        self._networks = (AUTOMATIC, *isolated)
        await self.apply()

    def forget_macs(self, peer: PeerName, macs: Mapping[int, Collection[bytes]]) -> None:
        """These MAC addresses, by network number, are no longer at that peer."""
        for address, network in itertools.product(self._find_addresses((peer,)), self._networks):
            if withdrawn := macs.get(network.vni):
                device = network.vxlan_to(address)
                self._tasks.begin(self._in_thread(forget_learned, withdrawn, (address,), device))

    def forget_all_macs(self, peers: Container[PeerName]) -> None:
        """Forget which MAC addresses are at these peers, until frames from them arrive."""
        if addresses := self._find_addresses(peers):
            # one task each, as a device that somebody removed must not block the others
            for device in {network.vxlan_to(one) for network in self._networks for one in addresses}:
                self._tasks.begin(self._in_thread(forget_hosts, addresses, device))

    def modes(self) -> dict[int, VxlanMode]:
        """What the kernel is to carry, by connection."""
        modes, nothing = self._plan.vxlan_modes(), VxlanMode.NOTHING
        return {conn_id: modes.get(one.address, nothing) for conn_id, one in self._neighbours.items()}

    async def apply(self) -> None:
        """Read the kernel's entries, and make them the planned ones."""
        self._trusted_until = 0.0
        await self._update()

    async def _update(self) -> None:
        """Update the kernel, and tell the sleeve process what is left for it.

        The sleeve process takes over before an entry is removed, and stops after one was added: for a moment
        a broadcast may arrive twice, but none is lost. Changes that come in during an update are applied
        together after it, as many cost no more than one.
        """
        if self._turn is None:
            self._turn = asyncio.get_running_loop().create_task(self._take_turn())
        await asyncio.shield(self._turn)

    async def _take_turn(self) -> None:
        clock = asyncio.get_running_loop().time
        async with self._speaking:
            # pause for as long as the last update took, so that a busy host does more in one go
            await asyncio.sleep(self._rests_until - clock())
            self._turn = None
            began = clock()
            await self._apply_now()
            self._rests_until = 2 * clock() - began

    async def _apply_now(self) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._trusted_until:
            self._applied.clear()
            self._trusted_until = now + _TRUSTED_S
        aim = self.modes()
        for conn_id, vxlan_mode in aim.items() - self._told.items():
            self._tell_if_new(conn_id, min(vxlan_mode, self._told.get(conn_id, VxlanMode.NOTHING)))
        peers = self._plan.wanted_peers()
        if self._has_tunnel and peers != self._admitted:
            # WireGuard may have followed a host to another address: leave alone whom it has been told of
            changes = {
                address: None if self._admitted.get(address) == peer else peer
                for address, peer in peers.items()
            }
            await self._in_thread(reconcile_peers, changes)
            self._admitted = peers
        for network in self._networks:
            try:
                wanted = self._plan.wanted(network)
                for device in self._list_devices(network):
                    await self._update_device(device, wanted.in_family(ipv6=device == network.vxlan6))
            except (HostError, OSError) as error:
                if network.is_automatic:  # without its entries there are no heartbeats
                    raise
                # A device that somebody removed must not block the others; it is made again elsewhere.
                log.warning("%s", error)
        for conn_id, vxlan_mode in self.modes().items() - self._told.items():
            # later changes have an update of their own
            self._tell_if_new(conn_id, min(vxlan_mode, aim.get(conn_id, VxlanMode.NOTHING)))

    def _list_devices(self, network: Network) -> tuple[str, ...]:
        return (network.vxlan, network.vxlan6) if self._has_vxlan6 else (network.vxlan,)

    async def _update_device(self, device: str, wanted: Forwarding) -> None:
        """Removals depend on what the kernel has learned, so they read its entries; as after a failure."""
        before = self._applied.pop(device, None)
        if before is None or not before.entries <= wanted.entries:
            await self._in_thread(reconcile_fdb, wanted, device)
        elif added := wanted.entries - before.entries:
            await self._in_thread(extend_fdb, added, device)
        self._applied[device] = wanted

    async def _in_thread(self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)

    def _find_addresses(self, peers: Container[PeerName]) -> frozenset[str]:
        return frozenset(one.address for one in self._neighbours.values() if one.name in peers)

    def _tell_if_new(self, conn_id: int, vxlan_mode: VxlanMode) -> None:
        before = self._told.get(conn_id, VxlanMode.NOTHING)
        self._told[conn_id] = vxlan_mode
        if before is not vxlan_mode:
            self._tell(conn_id, vxlan_mode)

    def _leave(self) -> None:
        self._is_leaving = False
        self._plan.leave(self._indirect)

    def _look_after(self, delay_s: float) -> None:
        for look_s in _LAST_LOOKS_S:
            self._later(delay_s + look_s)

    def _soon(self) -> None:
        self._tasks.begin(self.apply())

    def _later(self, delay_s: float, change: Callable[[], None] = lambda: None) -> None:
        task = self._tasks.begin(self._change_later(delay_s, change))
        self._delayed.add(task)
        task.add_done_callback(self._delayed.discard)

    async def _change_later(self, delay_s: float, change: Callable[[], None]) -> None:
        await asyncio.sleep(delay_s)
        change()
        await self.apply()
