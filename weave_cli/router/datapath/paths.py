"""Drives one overlay for all connections: delivers its events and runs its timers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, TypeVar

from weave_cli.daemon.tasks import align_timer
from weave_cli.daemon.timers import Timer
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.sleeve.connection import SleeveConnection
from weave_cli.router.datapath.vxlan.connection import VxlanConnection

Overlay = TypeVar("Overlay", bound=VxlanConnection | SleeveConnection)


class Paths(Generic[Overlay]):
    """The overlay's state machines by connection ID. Calls for ended connections are ignored."""

    def __init__(self, on_event: Callable[[int, Any], None], latency: Latency) -> None:
        """Start with no paths.

        `on_event` may release the connection.
        """
        self.overlays: dict[int, Overlay] = {}
        self._on_event = on_event
        self._latency = latency
        self._timers: dict[int, Timer] = {}

    def drive(self, conn_id: int, call: Callable[[Overlay, float], object]) -> None:
        """Call the overlay with the current time, then deliver its events and reschedule its timer."""
        if (overlay := self.overlays.get(conn_id)) is None:
            return
        loop = asyncio.get_running_loop()
        call(overlay, loop.time())
        while conn_id in self.overlays and (event := overlay.next_event()) is not None:
            self._on_event(conn_id, event)
        if conn_id not in self.overlays or (wake := overlay.next_wake()) is None:
            self._cancel_timer(conn_id)
            return
        if conn_id not in self._timers:
            self._timers[conn_id] = Timer("overlay heartbeats", partial(self._wake, conn_id))
        wake = align_timer(wake, loop.time())
        if self._timers[conn_id].due != wake:
            self._timers[conn_id].start_at(wake)

    def start(self, conn_id: int) -> None:
        self.drive(conn_id, lambda overlay, now: overlay.start(now))

    def receive_control(self, conn_id: int, sub_tag: int, body: bytes) -> None:
        self.drive(conn_id, lambda overlay, now: overlay.receive_control(sub_tag, body, now))

    def attributes(self, conn_id: int) -> dict[str, str | int | bool]:
        return self.overlays[conn_id].attributes() if conn_id in self.overlays else {}

    def release(self, conn_id: int) -> None:
        self.overlays.pop(conn_id, None)
        self._cancel_timer(conn_id)

    def _wake(self, conn_id: int) -> None:
        self.drive(conn_id, lambda overlay, now: overlay.on_wake(now))

    def _cancel_timer(self, conn_id: int) -> None:
        if timer := self._timers.pop(conn_id, None):
            timer.cancel()
