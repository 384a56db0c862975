"""Tests whether a sleeve path carries datagrams that the kernel has fragmented. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN, FRAGMENTATION_TEST_LEN

_INTERVAL_S: Final = 300.0


class FragmentCheck:
    """Fragments are not trusted from the start of a test until its acknowledgement.

    Repeated in full, the test would be half of an idle path's traffic, so a few fragments stand in for it.
    They are acknowledged like a probe of the MTU. Without `allows_short`, as for Go routers, every test is
    the full one.
    """

    def __init__(self, *, allows_short: bool) -> None:
        self._allows_short = allows_short
        self._has_passed_full_test = False
        self._length: int | None = None
        self.passes = False
        #: The size with which the running short test will be acknowledged.
        self.short_size: int | None = None
        self.next_wake: float | None = None
        #: The factor by which the interval is longer than usual.
        self.slowdown = 1.0

    def take_test(self) -> int | None:
        """The length of the frame to send now, without DF; None if there is none."""
        length, self._length = self._length, None
        return length

    def test_in_full(self, now: float) -> None:
        self._has_passed_full_test = False
        self._start(FRAGMENTATION_TEST_LEN, now)

    def on_wake(self, mtu: int, now: float) -> None:
        if self.next_wake is None or now < self.next_wake:
            return
        length = 2 * mtu + ETHERNET_HEADER_LEN
        if self._allows_short and length < FRAGMENTATION_TEST_LEN:
            self.short_size = 2 * mtu
            self._start(length, now)
        else:
            self.test_in_full(now)

    def on_full_arrival(self) -> None:
        self._has_passed_full_test = self.passes = True

    def on_short_arrival(self, now: float) -> None:
        self.short_size = None
        if self._has_passed_full_test:
            self.passes = True
        else:
            self.test_in_full(now)

    def _start(self, length: int, now: float) -> None:
        self.passes = False
        self.next_wake = now + _INTERVAL_S * self.slowdown
        self._length = length
