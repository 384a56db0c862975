"""Repeats the announcements of this host's addresses, so that none depends on a single packet.

Without an announcement, clients keep an address's old MAC address for up to 50 s. A replacement cannot take
over its predecessor's MAC address instead, because a copy of the predecessor may have that in its settings.

Announcements are gratuitous ARP and neighbour advertisements, so the other hosts may run any release. Gossip
would be slower: after a stall, TCP may wait as long again.

Several hosts may expose the same address, each as the gateway of its own containers. An announcement would
take over the other hosts' containers, so an address of the bridge is announced only if no host answers a
probe for it. The addresses of `weave expose --network` need no probe, because the allocator chooses them.
Running `weave expose` still attracts the containers that already use the address. For a shared IPv6 address,
a container uses whichever host responds last.

An outage of 10 to 60 s goes unnoticed if the other host is reached through a relay. That host then waits up
to 32 s for the next repetition. A port whose alias lacks the addresses gets no repetitions.
"""

from __future__ import annotations

import asyncio
import logging
import math
import socket
from collections.abc import Callable
from contextlib import closing
from typing import Final

from weave_cli.base.constants import BRIDGE
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import Tasks, wait_for_event
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.arp import AddressProbe, UplinkAnnouncer
from weave_cli.host.devices.bindings import (
    Binding,
    is_current,
    list_bindings,
    open_binding_events,
    read_rebound,
)
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.net.ipv6 import find_ipv4
from weave_cli.router.datapath.announcements import AnnouncementSchedule

log = logging.getLogger(__name__)

#: A container's start causes several events.
_COLLECT_S: Final = 0.5
#: Longer than a round trip between continents.
_PROBE_S: Final = 0.5
#: The first probes after a peer has become reachable may be lost, while its side of the path is set up.
_SETTLE_S: Final = 2.0


class Announcer:
    """Follows the kernel's bindings and the reachable peers, and sends what the schedule asks for."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._schedule: AnnouncementSchedule[Binding] = AnnouncementSchedule()
        self._routed: frozenset[PeerName] = frozenset()
        self._silent: frozenset[PeerName] = frozenset()
        self._reachable: frozenset[PeerName] = frozenset()
        self._peer_arrived_at = -math.inf
        #: The addresses of the bridge that another host has too. A later probe without an answer may have
        #: been lost, so they stay here for as long as this host has them.
        self._shared: set[int] = set()
        self._probes = Tasks("cannot probe for an exposed address")
        self._changed = asyncio.Event()
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def start(self) -> None:
        self._tasks = (
            supervise("addresses to announce", self._follow_bindings),
            supervise("announcements of addresses", self._send_forever),
        )

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._probes.cancel()

    def set_routed(self, peers: frozenset[PeerName]) -> None:
        """Set the other peers to which frames have a route."""
        self._routed = peers
        self._update_reachable()

    def set_silent(self, peers: frozenset[PeerName]) -> None:
        """Set the peers that do not respond, although they may still have a route."""
        self._silent = peers
        self._update_reachable()

    def _update_reachable(self) -> None:
        reachable = self._routed - self._silent
        if reachable - self._reachable:
            self._peer_arrived_at = self._clock()
        self._reachable = reachable
        self._schedule.set_reachable(reachable, self._clock())
        self._changed.set()

    async def _follow_bindings(self) -> None:
        with open_binding_events() as events:
            bindings = await asyncio.to_thread(list_bindings)
            while True:
                self._shared &= {binding.address for binding in bindings}
                self._schedule.set_bindings(bindings, self._clock())
                self._changed.set()
                changed = await _wait_for_rebound(events)
                kept = {binding for binding in bindings if changed and binding.ifindex not in changed}
                bindings = kept | await asyncio.to_thread(list_bindings, changed)

    async def _send_forever(self) -> None:
        with closing(UplinkAnnouncer()) as announcer:
            while True:
                if binding := self._schedule.take(self._clock()):
                    if binding.device == BRIDGE:
                        self._probes.start(self._send_unless_shared(announcer, binding))
                    else:
                        await asyncio.to_thread(_send_if_current, announcer, binding)
                    continue
                self._changed.clear()
                wake = self._schedule.next_wake()
                await wait_for_event(self._changed, None if wake is None else wake - self._clock())

    async def _send_unless_shared(self, announcer: UplinkAnnouncer, binding: Binding) -> None:
        # The answer to an IPv6 probe is an announcement itself, so the IPv4 address stands for both.
        address = find_ipv4(binding.address) if is_address6(binding.address) else binding.address
        if address is None or address in self._shared:
            return
        probe = AddressProbe(binding.device, binding.mac, address, binding.network.uplinks)
        try:
            await self._wait_for_answer(probe, address)
            if address not in self._shared and self._do_probes_arrive():
                await asyncio.to_thread(_send_if_current, announcer, binding)
            await self._wait_for_answer(probe, address)  # a late one counts for the next announcement
        finally:
            # Closing a packet socket is slow, and must also happen if the router stops meanwhile.
            await asyncio.shield(asyncio.get_running_loop().run_in_executor(None, probe.close))

    async def _wait_for_answer(self, probe: AddressProbe, address: int) -> None:
        await asyncio.sleep(_PROBE_S)
        if address not in self._shared and probe.is_answered():
            log.info("another host also has the exposed address %s", format_address(address))
            self._shared.add(address)

    def _do_probes_arrive(self) -> bool:
        """Without a peer, an announcement could wait in the TAP device until the first one is connected."""
        return bool(self._reachable) and self._clock() >= self._peer_arrived_at + _SETTLE_S


async def _wait_for_rebound(events: socket.socket) -> set[int] | None:
    """Return the indices of the devices whose bindings may have changed; None if events were lost."""
    first = await receive_event(events)
    while first and not read_rebound(first):
        first = await receive_event(events)
    await asyncio.sleep(_COLLECT_S)
    datagrams = [first, *receive_pending(events)]
    if all(datagrams):
        return set[int]().union(*map(read_rebound, datagrams))
    receive_pending(events)  # until its queue is empty, the socket loses events without another error
    return None


def _send_if_current(announcer: UplinkAnnouncer, binding: Binding) -> None:
    """The address may have gone to another container since the bindings were read."""
    if is_current(binding):
        announcer.send(binding.mac, binding.address, binding.network.uplinks)
