"""Finds the connections on which TCP waits a long time to retransmit, although the link is back. No I/O.

Short outages add up if they hit each retransmission. Only the sender sees this, because the other end's
packets and keepalive probes are still acknowledged. A sender that has dialled the connection replaces it
(router/peers/redialer.py). One that has accepted it may be unable to dial, because of NAT. So it closes the
connection, and the other host dials again.

Closing needs UDP echoes as proof that the link works, so connections from Go routers are kept.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.failure_detector import LONG_STALL_S
from weave_cli.router.mesh.reachability import Sample

#: After one long outage, the other host replaces the connection within this time, which disturbs less.
_GRACE_S: Final = 2.0
#: Less than the grace period, so that a single reply proves nothing.
_MAX_ECHO_AGE_S: Final = 1.0


class BackoffWatch:
    def __init__(self) -> None:
        self.backed_off: frozenset[PeerName] = frozenset()
        """The neighbours to which TCP retransmits only after a long pause."""
        self._echoing_since: dict[PeerName, float] = {}

    def check(self, samples: Iterable[Sample], now: float) -> list[PeerName]:
        """Return the neighbours that have been backed off throughout the grace period, and sent echoes."""
        waiting = [sample for sample in samples if sample.backoff_s >= LONG_STALL_S]
        self.backed_off = frozenset(sample.name for sample in waiting)
        self._echoing_since = {
            sample.name: self._echoing_since.get(sample.name, now)
            for sample in waiting
            if sample.echo_age_s is not None and sample.echo_age_s < _MAX_ECHO_AGE_S
        }
        return [name for name, since in self._echoing_since.items() if now - since >= _GRACE_S]
