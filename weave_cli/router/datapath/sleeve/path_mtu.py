"""Path MTU discovery for sleeve. No I/O.

The search starts from the kernel's path MTU. Because some routers drop large packets silently, probe frames
are sent, the largest first. A size counts as too large after several attempts with growing timeouts, and the
next size is chosen by bisection. Go routers retry after 10 ms; the first timeout here is longer, because a
busy neighbour would otherwise get the same probe five times.
"""

from __future__ import annotations

from typing import Final

#: Every path is assumed to carry this MTU.
SAFE_MTU: Final = 552
#: The minimum MTU of IPv4.
MIN_PATH_MTU: Final = 68

FIRST_TIMEOUT_S: Final = 0.1
ATTEMPTS: Final = 5


class PathMtuSearch:
    """Searches for the MTU of a sleeve path with probes of different sizes.

    `mtu` is the largest IP packet that containers may send over this path now.

    `test_mtu` is the size to probe now; None if there is nothing to send.
    """

    def __init__(self, *, overhead: int, mtu: int) -> None:
        self._overhead = overhead
        self._assumed = mtu
        self.mtu = mtu
        self._candidate: int | None = None
        self._highest_good = SAFE_MTU
        self._lowest_bad = mtu + 1
        self._attempts = 0
        self._is_verifying = False
        #: The neighbour's response time. It extends the timeout for the first size, which usually fits.
        self.round_trip_s = 0.0
        self.next_wake: float | None = None
        self.test_mtu: int | None = None

    @property
    def is_searching(self) -> bool:
        """Whether `mtu` is still an assumption."""
        return self._candidate is not None

    def on_path_mtu(self, path_mtu: int, now: float) -> None:
        """Restart the search from the path MTU that the kernel reported."""
        mtu = max(path_mtu - self._overhead, MIN_PATH_MTU)
        # Do not ignore it while verifying a smaller size: the path may have changed again.
        if self._candidate is not None and mtu >= self._candidate and not self._is_verifying:
            return
        self._is_verifying = False
        self._highest_good = SAFE_MTU
        self._lowest_bad = mtu + 1
        self.mtu = mtu
        self._try(mtu, now)

    def verify(self, now: float) -> None:
        """Probe the current MTU again, unless a search is running or has yet to start."""
        if not self.is_searching and self.mtu < self._assumed:
            self._highest_good = min(SAFE_MTU, self.mtu)
            self._lowest_bad = self.mtu + 1
            self._is_verifying = True
            self._try(self.mtu, now)

    def on_verified(self, mtu: int, now: float) -> None:
        """Record that a probe of this size was acknowledged.

        A busy neighbour may acknowledge it while a smaller size is being probed.
        """
        if self._candidate is not None and self._candidate <= mtu <= self.mtu:
            self._highest_good = mtu
            if mtu >= self._lowest_bad:
                self._lowest_bad = self.mtu + 1
            self._narrow_down(now)

    def on_wake(self, now: float) -> None:
        """On a timeout, repeat the probe or treat its size as too large."""
        if self._candidate is None or self.next_wake is None or now < self.next_wake:
            return
        if self._attempts < ATTEMPTS:
            self._probe(self._candidate, now)
        else:
            self._lowest_bad = self._candidate
            self._narrow_down(now)

    def _narrow_down(self, now: float) -> None:
        self.round_trip_s = 0.0
        if self._highest_good + 1 >= self._lowest_bad:
            self.mtu = self._highest_good
            self._candidate = self.next_wake = self.test_mtu = None
        else:
            self._try((self._highest_good + self._lowest_bad) // 2, now)

    def _try(self, candidate: int, now: float) -> None:
        self._candidate = candidate
        self._attempts = 0
        self._probe(candidate, now)

    def _probe(self, candidate: int, now: float) -> None:
        timeout_s = FIRST_TIMEOUT_S * 2**self._attempts
        self.next_wake = now + max(timeout_s, 3 * self.round_trip_s)
        self._attempts += 1
        self.test_mtu = candidate
