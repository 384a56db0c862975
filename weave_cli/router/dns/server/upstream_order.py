"""The order in which upstream servers are queried, and which responses are final. No I/O.

A slow server is queried last until it responds to anything. It is probed immediately, because a name with
dead authoritative servers makes a healthy one look slow, and then every few seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

#: Seconds between two probes of an unresponsive server.
PROBE_INTERVAL_S: Final = 10.0

_AA_IN_BYTE_2: Final = 0x04
_RA_IN_BYTE_3: Final = 0x80
_ANSWER_COUNT: Final = slice(6, 8)
_NOERROR: Final = 0
_NXDOMAIN: Final = 3


class UpstreamOrder:
    """Tracks which servers are unresponsive ("silent"). Times are monotonic seconds."""

    def __init__(self) -> None:
        #: When each silent server is probed next.
        self._probe_at: dict[str, float] = {}

    def plan(self, servers: Sequence[str]) -> list[tuple[str, ...]]:
        """The rounds of a query: each responsive server in the given order, then all silent ones at once."""
        rounds: list[tuple[str, ...]] = [(server,) for server in servers if not self.is_silent(server)]
        silent = tuple(filter(self.is_silent, servers))
        return [*rounds, silent] if silent else rounds

    def is_silent(self, server: str) -> bool:
        """Whether the server failed to respond to its last query."""
        return server in self._probe_at

    def responded(self, server: str) -> None:
        """Record a response, however late."""
        self._probe_at.pop(server, None)

    def was_silent(self, server: str, now: float) -> None:
        """Record a timeout. A newly silent server is due for a probe immediately."""
        self._probe_at.setdefault(server, now)

    def probes_due(self, servers: Sequence[str], now: float) -> list[str]:
        """Return the servers to probe now, and schedule their next probe."""
        due = [server for server in servers if self._probe_at.get(server, now + 1) <= now]
        self._probe_at.update(dict.fromkeys(due, now + PROBE_INTERVAL_S))
        return due


def is_final(response: bytes) -> bool:
    """Whether the response settles the query; after a refusal or failure another server may do better.

    As in glibc, an empty response that is neither authoritative nor recursive is not final.
    """
    rcode = response[3] & 0x0F
    if rcode == _NOERROR:
        return bool(
            response[2] & _AA_IN_BYTE_2 or response[3] & _RA_IN_BYTE_3 or any(response[_ANSWER_COUNT])
        )
    return rcode == _NXDOMAIN
