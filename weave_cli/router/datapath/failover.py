"""Moves a connection's frames to its best overlay, as overlays start and stop working.

overlay/switch.py makes the choice. This module applies it to the kernel's forwarding entries, and tells the
mesh when a connection first works, or no longer can.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.tasks import Tasks
from weave_cli.router.datapath.connection import Connection
from weave_cli.router.datapath.overlay.interface import SLEEVE, BlackHole, Established, Failed, Held
from weave_cli.router.datapath.overlay.switch import NoneWorks, SwitchEvent
from weave_cli.router.datapath.sleeve.connection import SILENCE_TIMEOUT_S, SLOW_INTERVAL_S, SleeveConnection
from weave_cli.router.datapath.sleeve.paths import SleevePaths
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.paths import VxlanPaths
from weave_cli.router_api.report.mesh import FallbackCode

log = logging.getLogger(__name__)

_MAX_CUT_OFF: Final = 1024


class Failover:
    """Acts on what the overlays of all connections report about their paths."""

    # Set by `OverlayConnections.report_to`. There are no defaults, so that missing wiring fails.
    on_established: Callable[[int], None]
    on_failed: Callable[[int, str], None]

    def __init__(self, vxlan: VxlanPaths, sleeve: SleevePaths, kernel: VxlanFdb, tasks: Tasks) -> None:
        self._vxlan = vxlan
        self._sleeve = sleeve
        self._kernel = kernel
        self._tasks = tasks
        #: Since when no overlay has worked, for neighbours whose last connection ended for that reason.
        self.cut_off_at: dict[PeerName, float] = {}

    def handle(
        self, connection: Connection, overlay: str, event: Established | BlackHole | Held | Failed
    ) -> None:
        switch = connection.switch
        match event:
            case Established() if overlay == SLEEVE:
                self._apply(connection, switch.established(SLEEVE))
            case Established():
                self._tasks.start(self._use_kernel_overlay(connection))
            case BlackHole(reason=reason):
                connection.set_fallback_code(FallbackCode.BLACK_HOLE)
                self._sleeve.drive(connection.id, SleeveConnection.verify)
                self._apply(connection, switch.found_black_hole(overlay, reason))
            case Held(reason=reason) if overlay == SLEEVE:
                self._apply(connection, switch.held(SLEEVE, reason))
            case Held(reason=reason, is_stalled=is_stalled):
                connection.set_fallback_code(FallbackCode.OTHER if is_stalled else FallbackCode.NO_HEARTBEATS)
                self._sleeve.drive(connection.id, SleeveConnection.check_for_silence)
                self._kernel.stop_forwarding(connection.id)
                self._apply(connection, switch.held(overlay, reason))
            case Failed(reason=reason, ends_connection=True):
                self.give_up(connection, reason)
            case Failed(reason=reason):
                self._apply(connection, switch.failed(overlay, reason))

    def give_up_kernel_overlay(self, connection: Connection, reason: str) -> None:
        if not connection.switch.is_tried(connection.kernel_overlay):
            log.warning("%s: %s", connection.label, reason)  # sleeve does not depend on the kernel's entries
            return
        connection.set_fallback_code(FallbackCode.OTHER)
        self._apply(connection, connection.switch.failed(connection.kernel_overlay, reason))

    def give_up(self, connection: Connection, reason: str) -> None:
        asyncio.get_running_loop().call_soon(self.on_failed, connection.id, reason)

    def find_working(self, connection: Connection) -> str | None:
        """The overlay in use, unless that is a silent sleeve."""
        best = connection.switch.best
        return None if best == SLEEVE and self._sleeve.waits_for(connection.id) else best

    def record_cut_off(self, connection: Connection) -> None:
        """Remember a connection that ends without a working overlay, unless it had no time to find one."""
        now = read_steady()
        has_tried = connection.is_established or now - connection.changed_at >= SLOW_INTERVAL_S
        if has_tried and self.find_working(connection) is None:
            since = max(connection.changed_at, now - SILENCE_TIMEOUT_S)
            self.cut_off_at.setdefault(connection.neighbour.name, since)
        if len(self.cut_off_at) > _MAX_CUT_OFF:
            del self.cut_off_at[next(iter(self.cut_off_at))]

    async def _use_kernel_overlay(self, connection: Connection) -> None:
        """Add a working path to the kernel's forwarding entries, then report it as established."""
        overlay = connection.kernel_overlay
        try:
            await self._kernel.start_forwarding(connection.id)
        except (HostError, OSError) as error:
            self._kernel.stop_forwarding(connection.id)
            self.give_up_kernel_overlay(connection, str(error))
            return
        if self._vxlan.carries_large_frames(connection.id):
            had_black_hole = connection.switch.has_black_hole(overlay)
            self._apply(connection, connection.switch.established(overlay))
            if had_black_hole:
                self._sleeve.drive(connection.id, SleeveConnection.measure)

    def _apply(self, connection: Connection, decision: SwitchEvent | None) -> None:
        if decision is None or connection.has_ended:
            return
        if isinstance(decision, NoneWorks):
            self.give_up(connection, f"no working forwarders to {connection.label}: {decision.reason}")
            return
        overlay = connection.kernel_overlay
        if decision.before == overlay:
            self._kernel.stop_forwarding(connection.id)
        elif decision.now == overlay and connection.switch.has_black_hole(overlay):  # no other one works
            self._tasks.start(self._use_kernel_overlay(connection))
        connection.changed_at = read_steady()
        if connection.is_established:
            before = decision.before or "none"
            now = decision.now or "none"
            why = "".join(f"; {name}: {text}" for name, text in connection.switch.fallback_reasons().items())
            log.info("%s: overlay changed from %s to %s%s", connection.label, before, now, why)
        else:
            connection.is_established = True
            self.cut_off_at.pop(connection.neighbour.name, None)
            self.on_established(connection.id)
