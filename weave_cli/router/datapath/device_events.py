"""Reads the kernel's events about devices once, and passes them on in batches.

A container's start and removal cause about fifty events. Most are about veth devices that carry no frames,
and wait for a moment. All others are passed on at once, and so is a port that joins a bridge: it must be
guarded before its container runs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from weave_cli.daemon.timers import Timer
from weave_cli.host.changes import receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events
from weave_cli.host.netlink.links import Link, parse_link
from weave_cli.host.netlink.netlink_socket import NEWLINK, read_index, split_messages

_COLLECT_S: Final = 0.2
#: Events to read before yielding to other tasks.
_MAX_EVENTS: Final = 256


@dataclass(slots=True)
class DeviceChanges:
    """What has happened since the last batch."""

    #: The devices that were added, changed or removed.
    indices: set[int] = field(default_factory=set)
    #: The states that the events describe, oldest first. They may be stale, and may lack a port's options.
    states: list[Link] = field(default_factory=list)
    #: False at the start, and after events were lost: any device may have changed.
    is_complete: bool = True

    def list_last_states(self) -> list[Link]:
        """The last state of each device. A bridge's events about its ports lack their kind, so both count."""
        return list({(link.index, link.kind): link for link in self.states}.values())


class ChangeCollector:
    """Turns datagrams into batches. No I/O."""

    def __init__(self) -> None:
        self._changes = DeviceChanges()
        #: The last state of each device that has had an event.
        self._last: dict[int, Link] = {}

    def add(self, datagram: bytes) -> bool:
        """Add a datagram, or an empty one after a loss. Returns whether the batch must not wait."""
        if not datagram:
            self._changes.is_complete = False
            self._last.clear()
            return True
        is_urgent = False
        for kind, _, body in split_messages(datagram):
            self._changes.indices.add(index := read_index(body))
            before = self._last.pop(index, None)
            if kind == NEWLINK:
                self._last[index] = link = parse_link(body)
                self._changes.states.append(link)
                is_urgent |= not _can_wait(before, link)
        return is_urgent

    def take(self) -> DeviceChanges:
        changes, self._changes = self._changes, DeviceChanges()
        return changes


def _can_wait(before: Link | None, link: Link) -> bool:
    if link.kind == "bridge":  # it has an event for each port that comes or goes
        return before is not None and before.mtu == link.mtu
    has_joined = link.master and (before is None or before.master != link.master)
    # By its name, because the events from a bridge lack the port's kind.
    return link.name.startswith("veth") and not link.has_carrier and not has_joined


async def follow_devices(listeners: Sequence[Callable[[DeviceChanges], None]]) -> None:
    """Call the listeners with each batch. The first one is incomplete. Runs forever."""
    loop = asyncio.get_running_loop()
    collector = ChangeCollector()
    is_due = asyncio.Event()
    timer = Timer("collection of device events", is_due.set)

    def read() -> None:
        datagrams = receive_pending(events, _MAX_EVENTS)
        if not all(datagrams):  # until its queue is empty, the socket loses events without another error
            datagrams += receive_pending(events)
        urgencies = [collector.add(datagram) for datagram in datagrams]
        if any(urgencies):
            is_due.set()
        elif timer.due is None:
            timer.start(_COLLECT_S)

    with open_device_events() as events:
        loop.add_reader(events, read)
        try:
            collector.add(b"")
            while True:
                is_due.clear()
                timer.cancel()
                changes = collector.take()
                for listener in listeners:
                    listener(changes)
                await is_due.wait()
        finally:
            timer.cancel()
            loop.remove_reader(events)
