"""Path MTU discovery for sleeve. No I/O.

The search starts from the kernel's path MTU. Because some routers drop large packets silently, that size is
probed, and smaller ones are chosen by bisection. The neighbour acknowledges each probe with its size.

A lost probe proves nothing by itself. So each retry is followed by *witnesses*: small probes that together
have as many bytes. The loss counts only if that many bytes arrive. That rules out an outage, and also a full
queue, which lets a single small packet in while it drops large ones.

A path can change. So while frames above 552 bytes flow, two sizes are probed every 10 s: the MTU in use, and
one byte more. After the path has narrowed, TCP typically resumes within a minute. After it has widened, a
container still remembers the lower MTU for ten minutes. Each router checks only the direction in which it
sends, so transfers from a router without this check, such as a Go router, stall on a narrowed path.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN, PATH_PROBE_LEN, SAFE_MTU

#: The minimum MTU of IPv4.
MIN_PATH_MTU: Final = 68
#: The kernel refuses a probe of this size, and reports its path MTU.
OVERSIZED: Final = PATH_PROBE_LEN - ETHERNET_HEADER_LEN

#: Go routers retry after 10 ms, so that a busy neighbour gets the same probe many times.
_RETRY_S: Final = 0.1
#: The first timeout of a check, which nearly always succeeds.
_CHECK_TIMEOUT_S: Final = 1.0
_MIN_WITNESSES: Final = 3
#: Witnessed losses until the MTU in use counts as too large. At any rate of random loss, a witnessed loss
#: comes before an arrival at most one time in four.
_LOSSES_TO_LOWER: Final = 16
#: Witnessed losses until any other size counts as too large. The next check corrects a mistake.
_LOSSES_TO_NARROW: Final = 4
#: Retries in a row without a witnessed loss, until the search ends without a result. They take 12 s.
_MAX_UNWITNESSED: Final = 12
#: Witnesses of successive retries differ in size by up to this, so that acknowledgements name their retry.
_WITNESS_SIZES: Final = 16


class PathMtuSearch:
    """Searches for the MTU of a sleeve path with probes of different sizes.

    `mtu` is the largest IP packet that containers may send over this path now.
    """

    def __init__(self, *, overhead: int, mtu: int) -> None:
        self._overhead = overhead
        self._assumed = self._kernel_mtu = mtu
        self.mtu = mtu
        self._candidate: int | None = None
        self._highest_good = SAFE_MTU
        self._lowest_bad = mtu + 1
        #: The sizes of this search that have not been acknowledged.
        self._probed: set[int] = set()
        #: By size, how many more witnesses of the candidate must be acknowledged.
        self._witnesses: Counter[int] = Counter()
        self._retries = self._unwitnessed = self._losses = 0
        self._to_send: list[int] = []
        #: The neighbour's response time. It extends the timeout for the first size, which usually fits.
        self.round_trip_s = 0.0
        self.next_wake: float | None = None

    @property
    def is_searching(self) -> bool:
        """Whether `mtu` is still an assumption."""
        return self._candidate is not None

    def take_probes(self) -> list[int]:
        """The sizes to probe now, in this order."""
        probes, self._to_send = self._to_send, []
        return probes

    def on_path_mtu(self, path_mtu: int, now: float) -> None:
        """Restart the search from the path MTU that the kernel reported."""
        limit = max(path_mtu - self._overhead, MIN_PATH_MTU)
        if self.is_searching and limit == self._kernel_mtu:
            return
        self._kernel_mtu = limit
        # A larger size is used only after it has arrived.
        self.mtu = min(max(self.mtu, SAFE_MTU), limit)
        highest_good = self.mtu if self.mtu < limit else SAFE_MTU
        self._start(highest_good, limit, now + max(_RETRY_S, 3 * self.round_trip_s))

    def check(self, now: float) -> None:
        """Probe whether the MTU has fallen or risen, unless a search is running or has yet to start."""
        if not self.is_searching and self.mtu < self._assumed:
            self._start(SAFE_MTU, self.mtu, now + max(_CHECK_TIMEOUT_S, 3 * self.round_trip_s))
            self._probe(self.mtu + 1)  # it leaves the host only if the kernel allows more than we use

    def on_verified(self, size: int, now: float) -> None:
        """Record that a probe of this size was acknowledged.

        A busy neighbour may acknowledge it while another size is being probed, or after the search.
        """
        if size in self._probed:
            self._on_arrival(size, now)
        elif self._witnesses[size]:
            self._witnesses[size] -= 1
            if not self._witnesses[size]:
                self._on_witnessed_loss(now)

    def on_wake(self, now: float) -> None:
        """On a timeout, repeat the probe with witnesses, or give up."""
        if self._candidate is None or self.next_wake is None or now < self.next_wake:
            return
        if self._unwitnessed >= _MAX_UNWITNESSED:
            self._stop()
            return
        count = max(_MIN_WITNESSES, -(-self._candidate // SAFE_MTU))
        size = self._candidate // count - self._retries % _WITNESS_SIZES
        self._witnesses[size] = count
        spares = (count - _MIN_WITNESSES) // 2  # a lossy path rarely delivers all those of a jumbo probe
        self._to_send += [self._candidate, *(count + spares) * [size]]
        self.next_wake = now + _RETRY_S * 2 ** (self._unwitnessed // 2)
        self._retries += 1
        self._unwitnessed += 1

    def _start(self, highest_good: int, candidate: int, retry_at: float) -> None:
        self._stop()
        self._probed.clear()
        self._highest_good = highest_good
        self._lowest_bad = candidate + 1
        if candidate > SAFE_MTU:
            self._try(candidate, retry_at)

    def _stop(self) -> None:
        self._candidate = self.next_wake = None
        self._witnesses.clear()

    def _on_arrival(self, size: int, now: float) -> None:
        self._probed.remove(size)
        self.mtu = max(self.mtu, size)
        if size >= self._lowest_bad:  # the path carries more than we thought, so its limit is unknown
            self._stop()
            self._to_send.append(OVERSIZED)
        elif self._candidate is not None and size >= self._candidate:
            self._highest_good = size
            self._narrow_down(now)

    def _on_witnessed_loss(self, now: float) -> None:
        assert self._candidate is not None, "witnesses are forgotten with their candidate"
        self._losses += 1
        self._unwitnessed = 0
        if self._losses >= (_LOSSES_TO_LOWER if self._candidate == self.mtu else _LOSSES_TO_NARROW):
            self._lowest_bad = self._candidate
            self._narrow_down(now)

    def _narrow_down(self, now: float) -> None:
        self._stop()
        if self._highest_good + 1 >= self._lowest_bad:
            self.mtu = self._highest_good
        else:
            self._try((self._highest_good + self._lowest_bad) // 2, now + _RETRY_S)

    def _try(self, candidate: int, retry_at: float) -> None:
        self._candidate = candidate
        self._unwitnessed = self._losses = 0
        self.next_wake = retry_at
        self._probe(candidate)

    def _probe(self, size: int) -> None:
        self._probed.add(size)
        self._to_send.append(size)
