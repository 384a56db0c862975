"""Repeats the announcements of this host's addresses, so that none depends on a single packet.

They are ordinary gratuitous ARP and neighbour advertisements, so the other hosts may run any release.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.arp import UplinkAnnouncer
from weave_cli.host.devices.bindings import (
    Binding,
    is_current,
    list_bindings,
    may_change_bindings,
    open_binding_events,
)
from weave_cli.router.datapath.announcements import AnnouncementSchedule

#: A container's start causes several events, and each reading lists all devices.
_COLLECT_S: Final = 0.5


class Announcer:
    """Follows the kernel's bindings and the reachable peers, and sends what the schedule asks for."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._schedule: AnnouncementSchedule[Binding] = AnnouncementSchedule()
        self._routed: frozenset[PeerName] = frozenset()
        self._silent: frozenset[PeerName] = frozenset()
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

    def set_routed(self, peers: frozenset[PeerName]) -> None:
        """Set the other peers to which frames have a route."""
        self._routed = peers
        self._update_reachable()

    def set_silent(self, peers: frozenset[PeerName]) -> None:
        """Set the peers that do not respond, although they may still have a route."""
        self._silent = peers
        self._update_reachable()

    def _update_reachable(self) -> None:
        self._schedule.set_reachable(self._routed - self._silent, self._clock())
        self._changed.set()

    async def _follow_bindings(self) -> None:
        with open_binding_events() as events:
            while True:
                self._schedule.set_bindings(await asyncio.to_thread(list_bindings), self._clock())
                self._changed.set()
                while not may_change_bindings(await receive_event(events)):
                    pass
                await asyncio.sleep(_COLLECT_S)
                receive_pending(events)

    async def _send_forever(self) -> None:
        with closing(UplinkAnnouncer()) as announcer:
            while True:
                if binding := self._schedule.take(self._clock()):
                    await asyncio.to_thread(_send_if_current, announcer, binding)
                    continue
                self._changed.clear()
                wake = self._schedule.next_wake()
                with suppress(TimeoutError):
                    async with asyncio.timeout(None if wake is None else wake - self._clock()):
                        await self._changed.wait()


def _send_if_current(announcer: UplinkAnnouncer, binding: Binding) -> None:
    """The address may have gone to another container since the bindings were read."""
    if is_current(binding):
        announcer.send(binding.mac, binding.address, binding.network.uplinks)
