"""The limits after which a neighbour's TCP connection counts as silent, and its router as gone.

Silence is detected with TCP keepalive probes, which cost an idle connection up to two packets per second.
"""

from __future__ import annotations

from typing import Final

#: The kernel sends keepalive probes after one and two seconds; the rest is time for the second reply.
SILENCE_LIMIT_S: Final = 2.2
#: After a longer stall, TCP at either end may wait as long again before it retransmits.
LONG_STALL_S: Final = 12.0
#: How long the containers of a host are assumed to run after its router has stopped.
RESTART_S: Final = 30.0
#: One packet may simply be lost.
_MIN_UNANSWERED: Final = 2


def choose_idle_s(neighbours: int) -> int:
    """Idle seconds before the first keepalive probe; the more neighbours, the less often each is probed."""
    return min(1 + neighbours // 64, 3)


def is_silent(silence_s: float, unanswered: int) -> bool:
    """Whether a neighbour is unresponsive, given the age of its last packet and our unacknowledged ones."""
    return silence_s >= SILENCE_LIMIT_S and unanswered >= _MIN_UNANSWERED
