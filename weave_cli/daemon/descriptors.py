"""Keeps outside traffic from using up a daemon's file descriptors.

A pool is a set of sockets that others can make us open, such as the clients of one listener. Each may hold
only a share of the descriptors that are still free. So however many pools are full, and however many
descriptors networks and peers take, a reserve remains for starting containers and for further peers.
"""

from __future__ import annotations

import asyncio
import os
import resource
from contextlib import suppress
from typing import Final

#: The `backlog` to pass to asyncio. It accepts that many connections at once, before a pool can refuse any.
ACCEPT_BATCH: Final = 4
_BACKLOG: Final = 128

#: No pool may use these descriptors, beyond its minimum.
_RESERVE: Final = 128
_SHARE_OF_SPARE: Final = 1 / 4
#: A full pool must not lock out the clients of another.
_MIN_CAPACITY: Final = 4
#: The full pools of a hundred networks fit in this limit, so the open descriptors need not be counted.
_AMPLE_LIMIT: Final = 65536
#: Counting takes longer than serving a client. The reserve covers what is opened between two counts.
_USES_PER_COUNT: Final = 16


class _FreeDescriptors:
    """Counts them from time to time. A race between threads only shifts the next count."""

    def __init__(self) -> None:
        self._count = 0
        self._uses_left = 0

    def estimate(self, limit: int) -> int:
        if self._uses_left <= 0:
            self._uses_left = _USES_PER_COUNT
            try:
                self._count = limit - len(os.listdir("/proc/self/fd"))
            except OSError:  # none is left for the listing
                self._count = 0
        self._uses_left -= 1
        return self._count


_free: Final = _FreeDescriptors()


def raise_file_limit() -> None:
    """Raise the soft limit on open files to the hard one. Docker 29 and login sessions set it to 1,024."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def find_capacity(maximum: int, *, descriptors_each: int = 1) -> int:
    """Return how many entries a pool may have now, at most `maximum`. Thread-safe."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit >= _AMPLE_LIMIT:
        return maximum
    spare = _free.estimate(limit) - _RESERVE
    capacity = int(spare * _SHARE_OF_SPARE) // descriptors_each
    return min(maximum, max(capacity, _MIN_CAPACITY))


def restore_backlog(server: asyncio.Server) -> None:
    """Let a burst of clients wait in the kernel's queue, which asyncio has shortened to ACCEPT_BATCH."""
    for listener in server.sockets:
        with listener.dup() as sock:
            sock.listen(_BACKLOG)
