"""Decides within about half a second whether a VXLAN path that carries traffic is broken. No I/O.

A short timeout would mistake a busy router for a broken path, although the kernel forwards without it. So a
check counts evidence instead of time: each retry of its heartbeat comes with an echo request over TCP. If the
neighbour replies to several of those and acknowledges no heartbeat, the heartbeats are being lost.

Releases before 0.3.0 ignore echo requests, so their paths are held only after the usual silence.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.router.datapath.overlay.interface import ControlReady
from weave_cli.router.datapath.vxlan import reasons
from weave_cli.router.datapath.vxlan.connection import VxlanConnection
from weave_cli.router.datapath.vxlan.heartbeat import SUB_TAG_ECHO_REPLY, SUB_TAG_ECHO_REQUEST, SUB_TAG_HELD

#: On a working path with a shorter round trip, a check costs a single heartbeat.
_FIRST_WAIT_S: Final = 0.125
#: The minimum time between the later heartbeats. TCP retransmits about 1.6 s and 3.3 s after a loss, so the
#: wait for the next check and the check itself must together take less than 1.6 s.
_ROUND_S: Final = 0.04
#: With 20 % packet loss, one check in 400,000 loses this many heartbeats in a row.
ROUNDS: Final = 8
#: Without a check, one echo request tells whether the heartbeats or their acknowledgements are being lost.
_RETRIES_BEFORE_ECHO: Final = 3


@dataclass(slots=True)
class _Check:
    started_at: float
    #: When the next round is due; None while a reply is outstanding, so that a busy neighbour gets no more.
    due: float | None
    request: bytes = b""
    replies: int = 0


class CheckedConnection(VxlanConnection):
    """A VXLAN path that can be checked on demand."""

    _check: _Check | None = None
    #: Whether nothing has arrived over TCP since the last echo request.
    _is_echo_outstanding = False

    def check(self, now: float) -> None:
        """Start a check, unless one is running or the path is not in use."""
        if self.is_working and self._check is None:
            self._check = _Check(now, due=now + _FIRST_WAIT_S)
            self._send_heartbeat(now)

    def receive_control(self, sub_tag: int, body: bytes, now: float) -> None:
        self._is_echo_outstanding = False
        if sub_tag == SUB_TAG_ECHO_REQUEST:
            self._events.append(ControlReady(SUB_TAG_ECHO_REPLY, body[:4]))
        elif sub_tag == SUB_TAG_ECHO_REPLY:
            self._receive_reply(body, now)
        elif sub_tag == SUB_TAG_HELD:
            if self.is_working:
                self._hold(now, reasons.describe_loss(self.neighbour, now - self._heard_at))
        else:
            super().receive_control(sub_tag, body, now)
            if not self._unacknowledged:
                self._check = None

    def next_wake(self) -> float | None:
        wake = super().next_wake()
        if wake is None or self._check is None or self._check.due is None:
            return wake
        return min(wake, self._check.due)

    def on_wake(self, now: float) -> None:
        super().on_wake(now)
        if (check := self._check) and check.due is not None and now >= check.due:
            self._send_heartbeat(now)
            check.due = None
            check.request = self._request_echo()

    def _receive_reply(self, body: bytes, now: float) -> None:
        check = self._check
        if check is None or check.due is not None or body != check.request:
            return
        check.replies += 1
        check.due = max(now, self._sent_at + _ROUND_S)
        if check.replies >= ROUNDS:
            # The neighbour must switch too, or its frames would teach our kernel to reply over this path.
            self._events.append(ControlReady(SUB_TAG_HELD, b""))
            lost_s = now - check.started_at
            self._hold(now, reasons.describe_loss(self.neighbour, lost_s, self._send_error, is_outbound=True))

    def _send_heartbeat(self, now: float) -> None:
        super()._send_heartbeat(now)
        if self.is_working and self._check is None and len(self._unacknowledged) == _RETRIES_BEFORE_ECHO:
            self._request_echo()

    def _request_echo(self) -> bytes:
        request = self._number.to_bytes(4, "big")
        self._is_echo_outstanding = True
        self._events.append(ControlReady(SUB_TAG_ECHO_REQUEST, request))
        return request

    def _hold(self, now: float, reason: str = "", *, is_stalled: bool = False) -> None:
        if not reason and self.is_working and self._is_echo_outstanding:
            is_stalled = reasons.is_heard(now - self._proven_at, now - self._heard_at)
        self._check = None
        super()._hold(
            now, reasons.describe_stall(self.neighbour) if is_stalled else reason, is_stalled=is_stalled
        )
