"""Dials again beside a silent or delayed connection.

A NAT that has lost its mappings may drop the connection's packets without a reset, so that both ends would
wait for their timeout. After a short stall, the old connection first gets time to recover, because replacing
it interrupts sleeve for a few round trips.

Short outages delay a connection if they hit each retransmission, although packets arrive in between. Only the
sender sees this backoff. If it has accepted the connection, it may have no address to dial, so it also asks
the other end over UDP. It must not close the connection instead: UDP may
still carry the containers' traffic while TCP is blocked, and the other end may have no reason to dial.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Set
from dataclasses import dataclass
from typing import Final

from weave_cli.daemon.tasks import Tasks
from weave_cli.router.mesh.failure_detector import LONG_STALL_S

_PROBE_GAP_S: Final = 0.5
#: After a short stall, the old connection proves itself within this time, by a keepalive probe or an echo.
_RECOVERY_S: Final = 1.5
#: Time for an attempt, before the next probe.
_ATTEMPT_S: Final = 5.0


@dataclass(slots=True)
class _Stall:
    is_ongoing: bool = True
    is_unreachable: bool = False
    is_long: bool = False

    @property
    def needs_replacement(self) -> bool:
        return self.is_unreachable or self.is_long


class Redialer:
    """Replaces a connection if its host accepts new ones while it stalls. It never closes one."""

    def __init__(
        self,
        *,
        list_addresses: Callable[[int], list[str]],
        accepts: Callable[[str], Awaitable[bool]],
        redial: Callable[[int, str], None],
    ) -> None:
        """Create the redialer. Connections are identified by their IDs.

        list_addresses: where a connection may be redialled; empty once it has ended.
        accepts: probes an address.
        """
        self._list_addresses = list_addresses
        self._accepts = accepts
        self._redial = redial
        self._stalls: dict[int, _Stall] = {}
        self._tasks = Tasks("cannot redial a silent connection")

    def update(self, silences: Mapping[int, float], *, unreachable: Set[int], delayed: Set[int]) -> None:
        """Take each stalled connection's silence in seconds. `unreachable` ones have no echoes either."""
        ongoing = silences.keys() | delayed
        for conn_id in ongoing - self._stalls.keys():
            if self._list_addresses(conn_id):
                self._stalls[conn_id] = _Stall()
                self._tasks.start(self._follow(conn_id))
        for conn_id, stall in self._stalls.items():
            stall.is_ongoing = conn_id in ongoing
            stall.is_unreachable = conn_id in unreachable
            stall.is_long |= conn_id in delayed or silences.get(conn_id, 0) >= LONG_STALL_S

    def stop(self) -> None:
        self._tasks.cancel()

    async def _follow(self, conn_id: int) -> None:
        stall = self._stalls[conn_id]
        try:
            while stall.is_ongoing:
                await self._try_once(conn_id, stall)
                await asyncio.sleep(_PROBE_GAP_S)
            await self._try_once(conn_id, stall)  # a long stall may have ended between two probes
        finally:
            del self._stalls[conn_id]

    async def _try_once(self, conn_id: int, stall: _Stall) -> None:
        for address in self._list_addresses(conn_id):
            if stall.needs_replacement and await self._accepts(address):
                if not stall.is_long:
                    await asyncio.sleep(_RECOVERY_S)
                if stall.needs_replacement:
                    self._redial(conn_id, address)
                    await asyncio.sleep(_ATTEMPT_S)
                return
