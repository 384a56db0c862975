"""The clock for all durations and timers, polling with a time limit, and the conversion to Unix time.

Durations must not depend on the system time, which is often set after the daemons have started. Unix time is
only for values that are stored, sent or shown.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Final

#: Converts a time of the steady clock to Unix seconds, by the system time as it is set now.
ToUnix = Callable[[float], float]

#: Keeps 0 in the distant past right after a boot, and makes a confusion with Unix time fail at once.
_START_S: Final = 1e8
#: A client may run on macOS, which has no CLOCK_BOOTTIME.
_CLOCK: Final = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def read_steady() -> float:
    """Seconds on a clock that is never set, and that keeps running while the host is suspended."""
    return _START_S + time.clock_gettime(_CLOCK)


def poll(
    limit_s: float, interval_s: float, *, sleep: Callable[[float], None] | None = None
) -> Iterator[None]:
    """Yield once for each attempt, and sleep in between. For synchronous code.

    There is always a first attempt, and the last one is the first that ends after the limit.
    """
    deadline = read_steady() + limit_s
    yield
    while read_steady() < deadline:
        (sleep or time.sleep)(interval_s)
        yield


def steady_to_unix(steady: float) -> float:
    return time.time() + (steady - read_steady())


def same_time(steady: float) -> float:
    """The conversion for a protocol core that runs on Unix time, as in a simulation."""
    return steady
