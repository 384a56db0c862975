"""Simulated time. A process is a generator that yields the seconds to wait, or a condition to wait for."""

import heapq
import itertools

#: The normal duration of a message.
HOP_S = 0.001


class Clock:
    def __init__(self, after_each_step):
        self.now = 0.0
        self.delays = {}
        """The next message of each of these kinds takes this many seconds."""
        self.losses = set()
        """The next message of each of these kinds is lost."""
        self._after_each_step = after_each_step
        self._timers = []
        self._blocked = []
        self._order = itertools.count()

    def delay(self, kind):
        return self.delays.pop(kind, HOP_S)

    def is_lost(self, kind):
        is_lost = kind in self.losses
        self.losses.discard(kind)
        return is_lost

    def spawn(self, process, at=None):
        heapq.heappush(self._timers, (self.now if at is None else at, next(self._order), process))
        return process

    def run(self, seconds):
        end = self.now + seconds
        while self._unblock() and self._timers[0][0] <= end:
            self.now, _, process = heapq.heappop(self._timers)
            wait = next(process, None)
            if callable(wait):
                self._blocked.append((wait, process))
            elif wait is not None:
                self.spawn(process, self.now + wait)
            self._after_each_step()
        self.now = end

    def _unblock(self):
        """Schedule the processes whose conditions hold, and return whether any process is scheduled."""
        for item in [item for item in self._blocked if item[0]()]:
            self._blocked.remove(item)
            self.spawn(item[1])
        return bool(self._timers)
