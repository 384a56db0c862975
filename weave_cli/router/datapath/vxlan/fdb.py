"""Applies the forwarding plan to the VXLAN devices and to the peers of the WireGuard device.

Netlink is called in a single thread.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import socket
from collections.abc import Callable, Collection, Container, Coroutine, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, TypeVar

from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.changes import receive_event
from weave_cli.host.devices.fdb import (
    extend_fdb,
    forget_hosts,
    forget_learned,
    open_fdb_events,
    read_depleted,
    read_fdb,
    reconcile_fdb,
    restore_fdb,
)
from weave_cli.host.devices.wireguard import read_endpoints, reconcile_peers, reset_peers
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.net.overlays import Forwarding, TunnelPeer
from weave_cli.router.datapath.overlay.interface import Neighbour, VxlanMode
from weave_cli.router.datapath.vxlan.forwarding import ForwardingPlan

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Delays for rechecking what the kernel learned. A neighbour switches overlays a moment after us, and the
#: frames that it sends meanwhile teach our kernel a path that does not work.
_RECHECK_DELAYS_S: Final = (0.25, 1.0, 4.0)
#: Recheck delays after a connection ends: the neighbour, even if restarted, may keep sending for a minute.
_FINAL_RECHECK_DELAYS_S: Final = (*_RECHECK_DELAYS_S, 15.0, 75.0)
#: How long a disconnected peer keeps its entries before it is reached through others: it may reconnect.
_RECONNECT_GRACE_S: Final = 5.0
#: For this long after reading the kernel's entries, new ones are added without reading them again.
_TRUSTED_S: Final = 30.0
#: Limits the pause after an update that a suspend has interrupted.
_MAX_PAUSE_S: Final = 10.0
#: A program that removes one entry usually removes more right away.
_DEBOUNCE_S: Final = 1.0


class VxlanFdb:
    """Keeps the kernel's VXLAN forwarding entries in sync with the connections.

    Coroutines raise HostError or OSError if the kernel rejects a change; deferred failures are logged.
    """

    def __init__(
        self,
        *,
        linger_s: float,
        may_inherit: Callable[[str], bool],
        on_mode_change: Callable[[int, VxlanMode], None],
    ) -> None:
        """Set up the forwarding plan, and the thread that applies it.

        `linger_s`: how long frames are still sent to a neighbour whose connection has ended.

        `may_inherit(ip)`: whether the previous run's entry for that address is still valid.
        `on_mode_change(conn_id, mode)`: reports what the kernel carries to each neighbour.
        """
        self._linger_s = linger_s
        self._may_inherit = may_inherit
        self._on_mode_change = on_mode_change
        self._plan = ForwardingPlan()
        self._reported: dict[int, VxlanMode] = {}
        self._networks: tuple[Network, ...] = (AUTOMATIC,)
        self._tasks = Tasks("cannot update the VXLAN forwarding entries")
        self._delayed: set[asyncio.Task[None]] = set()
        #: Held by the current update; at most one more waits for it.
        self._updating = asyncio.Lock()
        self._next_update: asyncio.Task[None] | None = None
        self._paused_until = 0.0
        #: The entries last applied to each device, which are assumed to be there until `_trusted_until`.
        self._applied: dict[str, Forwarding] = {}
        self._trusted_until = 0.0
        #: The devices that may have lost entries, and wait for `_restore_entries`.
        self._depleted: set[str] = set()
        self._has_tunnel = self._has_vxlan6 = False
        #: The peers last applied to the WireGuard device.
        self._admitted: dict[str, TunnelPeer | None] = {}
        #: Whether a path has failed since the last update, perhaps because its peer was removed.
        self._may_lack_peers = False
        self._indirect: frozenset[PeerName] = frozenset()
        self._is_drop_scheduled = False
        self._is_closed = False
        # A single thread, so that the last update wins.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="entries")

    async def open(self, *, has_tunnel: bool, has_vxlan6: bool = False) -> None:
        """Adopt the entries of the previous run for `linger_s`."""
        self._has_tunnel = has_tunnel
        self._has_vxlan6 = has_vxlan6
        devices = self._list_devices(AUTOMATIC)
        present = [entry for device in devices for entry in await self._in_thread(read_fdb, device)]
        hosts = await self._in_thread(read_endpoints) if has_tunnel else {}
        ours = (row.entry for row in present if row.is_ours)
        self._plan.inherit((entry for entry in ours if self._may_inherit(entry.address)), hosts)
        await self.apply()
        self._apply_later(self._linger_s, lambda: self._plan.inherit(()))
        self._schedule_rechecks(self._linger_s)

    async def close(self) -> None:
        """Finish pending updates, and stop.

        The entries stay in place, so that containers stay connected and the next run can adopt them.
        """
        for task in self._delayed:
            task.cancel()
        # Finish removing the entries of connections that have just ended.
        await self._tasks.wait()
        if self._next_update is not None:
            await asyncio.gather(self._next_update, return_exceptions=True)
        self._is_closed = True
        self._thread.shutdown()

    async def begin(self, neighbour: Neighbour) -> None:
        """Add a connection. Heartbeats can be sent when this returns."""
        self._plan.add(neighbour)
        await self._update()

    async def admit(self, conn_id: int, peer: TunnelPeer) -> None:
        """Allow the neighbour to use the tunnel."""
        self._plan.admit(conn_id, peer)
        await self._update()

    async def reset_peers(self, addresses: Container[str]) -> None:
        """Recreate the WireGuard peers with these tunnel addresses."""
        async with self._updating:
            try:
                await self._in_thread(reset_peers, addresses)
            except HostError as error:
                log.warning("%s", error)
                self._admitted = {}  # a peer may be missing now
            self._may_lack_peers = True
            self._apply_soon()

    def revoke_tunnel_access(self, host: str) -> None:
        """Remove the WireGuard peers that ended connections left for the host at this IP address."""
        before = self._plan.wanted_peers()
        self._plan.revoke_tunnel_access(host)
        if self._plan.wanted_peers() != before:
            log.info("revoked the tunnel access of %s", host)
            self._apply_soon()

    def stop_sending(self, address: str) -> None:
        """Remove the entries for this address now, unless a connection still needs them."""
        before = self._plan.wanted()
        self._plan.drop_lingering_address(address)
        if self._plan.wanted() != before:
            self._apply_soon()
            self._schedule_rechecks(0)

    async def start_forwarding(self, conn_id: int) -> None:
        self._plan.start_forwarding(conn_id)
        await self._update()

    def stop_forwarding(self, conn_id: int) -> None:
        self._plan.stop_forwarding(conn_id)
        self._may_lack_peers = True
        self._apply_soon()
        for delay_s in _RECHECK_DELAYS_S:
            self._apply_later(delay_s)

    def end(self, conn_id: int, *, lingers: bool) -> None:
        """End a connection. With `lingers`, its entries stay for `linger_s`."""
        self._reported.pop(conn_id, None)
        if lingers:
            self._plan.end(conn_id)
            self._apply_later(self._linger_s, lambda: self._plan.remove(conn_id))
            self._schedule_rechecks(self._linger_s)
            self.set_indirect(self._indirect)
        else:
            self._plan.remove(conn_id)
            self._apply_soon()
            self._schedule_rechecks(0)

    def set_indirect(self, names: frozenset[PeerName]) -> None:
        """Set the peers that are reachable through others, whose lingering entries can be removed."""
        self._indirect = names
        if not self._is_drop_scheduled and self._plan.has_lingering_peers(names):
            self._is_drop_scheduled = True
            self._apply_later(_RECONNECT_GRACE_S, self._drop_indirect_peers)
            self._schedule_rechecks(_RECONNECT_GRACE_S)

    def set_relays(self, names: frozenset[PeerName]) -> None:
        if names == self._plan.relays:
            return
        before = self._plan.wanted()
        self._plan.relays = names
        if self._plan.wanted() != before:
            self._apply_soon()

    async def resume(self, *, has_tunnel: bool, has_vxlan6: bool = False) -> None:
        """Apply everything again after the devices were recreated."""
        self._has_tunnel = has_tunnel
        self._has_vxlan6 = has_vxlan6
        self._admitted = {}
        await self.apply()

    async def set_networks(self, isolated: Iterable[Network], changed: Iterable[Network]) -> None:
        """Set the isolated networks, and read the entries of the `changed` ones again.

        The VXLAN devices of all networks forward to the same neighbours.
        """
        async with self._updating:  # an update in progress would record entries of the previous devices
            self._networks = (AUTOMATIC, *isolated)
            for network in changed:
                for device in (network.vxlan, network.vxlan6):
                    self._applied.pop(device, None)
        await self._update()

    def forget_macs(self, peer: PeerName, macs: Mapping[int, Collection[bytes]]) -> None:
        """Forget these MAC addresses, by VNI, at `peer`."""
        for address, network in itertools.product(self._find_addresses((peer,)), self._networks):
            if withdrawn := macs.get(network.vni):
                device = network.vxlan_to(address)
                self._tasks.start(self._in_thread(forget_learned, withdrawn, (address,), device))

    def forget_all_macs(self, peers: Container[PeerName]) -> None:
        """Forget which MAC addresses are at these peers, until frames from them arrive."""
        if addresses := self._find_addresses(peers):
            # One task per device, so that a removed device does not block the others.
            for device in {network.vxlan_to(ip) for network in self._networks for ip in addresses}:
                self._tasks.start(self._in_thread(forget_hosts, addresses, device))

    def modes(self) -> dict[int, VxlanMode]:
        """What the kernel should carry, by connection ID."""
        return self._plan.connection_modes()

    async def apply(self) -> None:
        """Read the kernel's entries and reconcile them with the plan."""
        self._trusted_until = 0.0
        await self._update()

    async def follow_removals(self) -> None:
        """Restore the entries that other programs remove. Runs forever."""
        with open_fdb_events() as events:
            while True:
                devices = self._find_depleted(await receive_event(events))
                if devices and not self._depleted:
                    self._start_delayed(self._restore_entries())
                self._depleted |= devices

    def _find_depleted(self, datagram: bytes) -> set[str]:
        if not datagram:  # events were lost
            return self._list_all_devices()
        names = set()
        for index in read_depleted(datagram):
            with suppress(OSError):  # the device is gone
                names.add(socket.if_indextoname(index))
        return names & self._list_all_devices() if names else names

    async def _restore_entries(self) -> None:
        await asyncio.sleep(_DEBOUNCE_S)
        async with self._updating:
            devices, self._depleted = self._depleted, set()
            for device in sorted(devices):
                applied = self._applied.get(device, Forwarding())
                try:
                    if await self._in_thread(restore_fdb, applied.entries, device):
                        log.warning("restored the forwarding entries of %s", device)
                except HostError as error:
                    log.warning("%s", error)

    async def _forget_removed_peers(self) -> None:
        """Let the update add the WireGuard peers that another program has removed, which causes no event."""
        try:
            present = await self._in_thread(read_endpoints)
        except HostError:  # the device is gone, and `resume` will add all peers
            return
        for address, peer in list(self._admitted.items()):
            if peer is not None and address not in present:
                log.warning("restoring the WireGuard peer %s", address)
                del self._admitted[address]

    async def _update(self) -> None:
        """Update the kernel, and report what is left for the forwarder to carry.

        The forwarder takes over before an entry is removed, and stops after one was added: a broadcast
        may briefly arrive twice, but none is lost. Changes made during an update are batched into the next
        one, because many cost no more than one.
        """
        if self._next_update is None:
            self._next_update = asyncio.get_running_loop().create_task(self._run_update())
        await asyncio.shield(self._next_update)

    async def _run_update(self) -> None:
        clock = asyncio.get_running_loop().time
        async with self._updating:
            # Pause for as long as the last update took, so that a busy host makes larger batches.
            await asyncio.sleep(self._paused_until - clock())
            self._next_update = None
            started_at = clock()
            await self._apply_now()
            self._paused_until = clock() + min(clock() - started_at, _MAX_PAUSE_S)

    async def _apply_now(self) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._trusted_until:
            self._applied.clear()
            self._trusted_until = now + _TRUSTED_S
        target = self.modes()
        for conn_id, vxlan_mode in target.items() - self._reported.items():
            self._report_mode(conn_id, min(vxlan_mode, self._reported.get(conn_id, VxlanMode.NOTHING)))
        if self._may_lack_peers and self._admitted:
            self._may_lack_peers = False
            await self._forget_removed_peers()
        peers = self._plan.wanted_peers()
        if self._has_tunnel and peers != self._admitted:
            # Leave unchanged peers alone: WireGuard may have followed a host to another address.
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
                # A removed device must not block the others. IsolatedNetworkManager recreates it.
                log.warning("%s", error)
        for conn_id, vxlan_mode in self.modes().items() - self._reported.items():
            # Later changes get their own update.
            self._report_mode(conn_id, min(vxlan_mode, target.get(conn_id, VxlanMode.NOTHING)))

    def _list_devices(self, network: Network) -> tuple[str, ...]:
        return (network.vxlan, network.vxlan6) if self._has_vxlan6 else (network.vxlan,)

    def _list_all_devices(self) -> set[str]:
        return {name for each in self._networks for name in (each.bridge, *self._list_devices(each))}

    async def _update_device(self, device: str, wanted: Forwarding) -> None:
        """Add new entries. For removals, or after a failure, read what the kernel has and reconcile."""
        before = self._applied.pop(device, None)
        if before is None or not before.entries <= wanted.entries:
            await self._in_thread(reconcile_fdb, wanted, device)
        elif added := wanted.entries - before.entries:
            await self._in_thread(extend_fdb, added, device)
        self._applied[device] = wanted

    async def _in_thread(self, function: Callable[..., T], *arguments: object) -> T:
        if self._is_closed:  # the mesh stops later, and may still report changes
            raise asyncio.CancelledError
        return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)

    def _find_addresses(self, peers: Container[PeerName]) -> frozenset[str]:
        return frozenset(end.address for end in self._plan.list_connected() if end.name in peers)

    def _report_mode(self, conn_id: int, vxlan_mode: VxlanMode) -> None:
        before = self._reported.get(conn_id, VxlanMode.NOTHING)
        self._reported[conn_id] = vxlan_mode
        if before is not vxlan_mode:
            self._on_mode_change(conn_id, vxlan_mode)

    def _drop_indirect_peers(self) -> None:
        self._is_drop_scheduled = False
        self._plan.drop_lingering_peers(self._indirect)

    def _schedule_rechecks(self, delay_s: float) -> None:
        for recheck_s in _FINAL_RECHECK_DELAYS_S:
            self._apply_later(delay_s + recheck_s)

    def _apply_soon(self) -> None:
        self._tasks.start(self.apply())

    def _apply_later(self, delay_s: float, change: Callable[[], None] | None = None) -> None:
        """After the delay, make the optional change to the plan and reconcile the kernel's entries."""
        self._start_delayed(self._change_later(delay_s, change))

    def _start_delayed(self, work: Coroutine[object, object, None]) -> None:
        """Start a task that `close` cancels."""
        task = self._tasks.start(work)
        self._delayed.add(task)
        task.add_done_callback(self._delayed.discard)

    async def _change_later(self, delay_s: float, change: Callable[[], None] | None) -> None:
        await asyncio.sleep(delay_s)
        if change is not None:
            change()
        await self.apply()
