"""Whether a VXLAN path carries frames of the overlay's MTU. No I/O.

Two kinds of large heartbeats find out:

- FULL_SIZE must not be fragmented. If these get lost, the path MTU is lower than ours, which operators
are told.
- LARGE takes the way of containers' frames through the device, and may be fragmented. It is sent only if
FULL_SIZE gets lost. If it gets lost as well, somebody drops large packets silently: that is a path MTU
black hole, and an overlay that measures its packets is better.

Both conclusions need several losses in a row while small heartbeats arrive. The second one is withdrawn after
large heartbeats have arrived for a while. That time grows with each relapse, so that a path does not change
all the time.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from weave_cli.router.datapath.vxlan.heartbeat import HeartbeatKind

#: This many losses in a row are no coincidence.
MAX_LOST: Final = 5
#: How long large heartbeats have to arrive before a path that lost them is trusted again. Doubled with each
#: relapse, until the path has worked for STABLE_S.
FIRST_TRIAL_S: Final = 6.0
LONGEST_TRIAL_S: Final = 300.0
STABLE_S: Final = 900.0


class PathMtuMonitor:
    """`has_lower_mtu` and `loses_large` are False until there is proof."""

    def __init__(self, *, beat_interval_s: float) -> None:
        """`beat_interval_s`: between two heartbeats of a working path."""
        self.beat_interval_s = beat_interval_s
        self.has_lower_mtu = False
        self.loses_large = False
        #: Number sent since the last one of this kind arrived; the last of them may be on its way.
        self._unanswered: Counter[HeartbeatKind] = Counter()
        self._fragments_pass = False
        self._carried_at: float | None = None
        self._good_since: float | None = None
        self._trusted_at: float | None = None
        self._trial_s = FIRST_TRIAL_S

    @property
    def is_in_doubt(self) -> bool:
        """Whether large heartbeats get lost and the reason is not known yet: send them more often."""
        return self._is_lost(HeartbeatKind.FULL_SIZE) and not self._fragments_pass and not self.loses_large

    def choose(self, now: float) -> tuple[HeartbeatKind, ...]:
        """The large heartbeats to send now; they count as sent."""
        if not self._is_due(now):
            return ()
        kinds = [HeartbeatKind.FULL_SIZE]
        if self._unanswered[HeartbeatKind.FULL_SIZE]:
            kinds.append(HeartbeatKind.LARGE)
        self._unanswered.update(kinds)
        if self._is_lost(HeartbeatKind.LARGE):
            self._fragments_pass = False
            self._good_since = None
        return tuple(kinds)

    def on_arrival(self, kind: HeartbeatKind, now: float) -> None:
        """A large heartbeat was acknowledged. One that must not be fragmented proves more."""
        self._unanswered[HeartbeatKind.LARGE] = 0
        self._fragments_pass = True
        if kind is HeartbeatKind.FULL_SIZE:
            self._unanswered[kind] = 0
            self._carried_at = now
            self.has_lower_mtu = False
        if not self.loses_large:
            return
        if self._good_since is None:
            self._good_since = now
        elif now - self._good_since >= self._trial_s:
            self.loses_large = False
            self._trusted_at = now

    def on_small_arrival(self, now: float) -> None:
        """A small heartbeat got through, so large ones should have as well."""
        if self._unanswered[HeartbeatKind.FULL_SIZE] > MAX_LOST:
            self.has_lower_mtu = True
        if self._unanswered[HeartbeatKind.LARGE] > MAX_LOST and not self.loses_large:
            self._distrust(now)

    def on_path_mtu(self, *, has_lower_mtu: bool) -> None:
        """The path MTU that the kernel reports. It may be minutes old, so heartbeats that arrived count
        more.
        """
        if has_lower_mtu and self._carried_at is None:
            self.has_lower_mtu = True

    def on_silence(self) -> None:
        """Small heartbeats get lost as well, so lost large ones prove nothing. Earlier conclusions stay."""
        self._unanswered.clear()
        self._fragments_pass = False
        self._good_since = None

    def _is_lost(self, kind: HeartbeatKind) -> bool:
        """Whether another one was sent before one arrived."""
        return self._unanswered[kind] > 1

    def _is_due(self, now: float) -> bool:
        if self._carried_at is None or self._unanswered[HeartbeatKind.FULL_SIZE] or self.loses_large:
            return True
        # On a path that carries them, one comes with every other heartbeat.
        return now - self._carried_at >= 1.5 * self.beat_interval_s

    def _distrust(self, now: float) -> None:
        was_stable = self._trusted_at is None or now - self._trusted_at >= STABLE_S
        self._trial_s = FIRST_TRIAL_S if was_stable else min(2 * self._trial_s, LONGEST_TRIAL_S)
        self.loses_large = True
        self._good_since = None
