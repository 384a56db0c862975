"""Path MTU discovery for sleeve. No I/O.

It starts from what the kernel says about the path. As some routers drop large packets silently, test frames
are sent, the largest first; a size counts as too large after several attempts with growing time-outs, and the
next one is found by bisection. Go routers repeat after 10 ms. Here the first time-out is longer, as a busy
neighbour would otherwise get the same test five times.
"""

from __future__ import annotations

from typing import Final

#: Every path is assumed to carry this MTU.
SURE_MTU: Final = 552
#: The minimum MTU of IPv4.
LEAST_PATH_MTU: Final = 68

FIRST_PATIENCE_S: Final = 0.1
ATTEMPTS: Final = 5


class PathMtuSearch:
    """`mtu` is the largest IP packet that containers may send over this path now.

    `test_mtu` is the size to test now, None if there is nothing to send.
    """

    def __init__(self, *, overhead: int, mtu: int) -> None:
        self._overhead = overhead
        self._assumed = mtu
        self.mtu = mtu
        self._candidate: int | None = None
        self._highest_good = SURE_MTU
        self._lowest_bad = mtu + 1
        self._attempts = 0
        self._is_verifying = False
        #: How long the neighbour took for an answer. The first size is nearly always right, and waited for.
        self.round_trip_s = 0.0
        self._give_up_at: float | None = None
        self.test_mtu: int | None = None

    @property
    def next_wake(self) -> float | None:
        return self._give_up_at

    @property
    def is_searching(self) -> bool:
        """Whether `mtu` is still an assumption."""
        return self._candidate is not None

    def on_path_mtu(self, path_mtu: int, now: float) -> None:
        """The kernel refused a packet: the path carries IP packets of this size."""
        mtu = max(path_mtu - self._overhead, LEAST_PATH_MTU)
        # A verification of a smaller size is no reason to ignore it: the path may have changed again.
        if self._candidate is not None and mtu >= self._candidate and not self._is_verifying:
            return
        self._is_verifying = False
        self._highest_good, self._lowest_bad = SURE_MTU, mtu + 1
        self.mtu = mtu
        self._try(mtu, now)

    def verify(self, now: float) -> None:
        """Packets of this size seem to get lost: test it again, unless a search is running or due."""
        if not self.is_searching and self.mtu < self._assumed:
            self._highest_good, self._lowest_bad = min(SURE_MTU, self.mtu), self.mtu + 1
            self._is_verifying = True
            self._try(self.mtu, now)

    def on_verified(self, mtu: int, now: float) -> None:
        """A test frame arrived; a busy neighbour may say so when a smaller size is being tested."""
        if self._candidate is not None and self._candidate <= mtu <= self.mtu:
            self._highest_good = mtu
            if mtu >= self._lowest_bad:
                self._lowest_bad = self.mtu + 1
            self._narrow_down(now)

    def on_wake(self, now: float) -> None:
        """The test frame is overdue: repeat it, or treat the size as too large."""
        if self._candidate is None or self._give_up_at is None or now < self._give_up_at:
            return
        if self._attempts < ATTEMPTS:
            self._test(self._candidate, now)
        else:
            self._lowest_bad = self._candidate
            self._narrow_down(now)

    def _narrow_down(self, now: float) -> None:
        self.round_trip_s = 0.0
        if self._highest_good + 1 >= self._lowest_bad:
            self.mtu = self._highest_good
            self._candidate = self._give_up_at = self.test_mtu = None
        else:
            self._try((self._highest_good + self._lowest_bad) // 2, now)

    def _try(self, candidate: int, now: float) -> None:
        self._candidate = candidate
        self._attempts = 0
        self._test(candidate, now)

    def _test(self, candidate: int, now: float) -> None:
        patience_s = FIRST_PATIENCE_S * 2**self._attempts
        self._give_up_at = now + max(patience_s, 3 * self.round_trip_s)
        self._attempts += 1
        self.test_mtu = candidate
