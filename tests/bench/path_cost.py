"""Measures the CPU cost of network paths side by side.

One pinned thread holds both ends of each TCP connection. Between namespaces the kernel delivers a packet
inside the send call, so elapsed time is the CPU cost of the whole path. The paths take turns every
millisecond or two, which exposes all of them to the same noise. A turn yields the median of its operations,
and a run the mean of all turns, so it needs an idle machine.

WireGuard encrypts in kernel threads on all CPUs, so its elapsed time is its CPU cost only with a single CPU.
"""

from __future__ import annotations

import itertools
import os
import random
import select
import socket
import statistics
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from typing import Final

from tests.kernel.harness.namespaces import call_in

_BLOCK: Final = bytes(65536)
_SO_RCVBUFFORCE: Final = 33

#: Samples by measure and path.
Samples = dict[str, dict[str, list[float]]]


class Connection:
    """Both ends of a TCP connection between namespaces. Measurements return microseconds per operation."""

    def __init__(self, near: str, far: str, address: str, stack: ExitStack) -> None:
        self._near = near
        self._listener = stack.enter_context(call_in(far, lambda: socket.create_server((address, 0))))
        # While the kernel tunes the buffer's size, a connection's cost for 64 kB jumps by up to a fifth.
        self._listener.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 20)
        self._target = self._listener.getsockname()
        self._client = stack.enter_context(call_in(near, lambda: socket.create_connection(self._target)))
        self._server = stack.enter_context(self._listener.accept()[0])
        self._buffer = bytearray(1 << 20)
        for end in (self._client, self._server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def time_round_trip(self) -> float:
        return _time(self._round_trip, 21)

    def time_block(self) -> float:
        return _time(self.send_block, 7)

    def time_connect(self) -> float:
        return call_in(self._near, lambda: _time(self._connect, 7))

    def _round_trip(self) -> None:
        for sender, receiver in ((self._client, self._server), (self._server, self._client)):
            sender.send(b"x")
            receiver.recv(1)

    def send_block(self) -> None:
        remaining = len(_BLOCK)
        while remaining:
            try:
                in_flight = self._client.send(_BLOCK[:remaining], socket.MSG_DONTWAIT)
            except BlockingIOError:  # acknowledgements are still in WireGuard's queues
                select.select([], [self._client], [])
                continue
            remaining -= in_flight
            while in_flight:
                in_flight -= self._server.recv_into(self._buffer)

    def _connect(self) -> None:
        with socket.socket() as client:
            client.connect(self._target)
            self._listener.accept()[0].close()


MEASURES: Final = {
    "round trip": Connection.time_round_trip,
    "64 kB": Connection.time_block,
    "new connection": Connection.time_connect,
}


def measure_costs(connections: Mapping[str, Connection], seconds: float) -> Samples:
    """Take turns between all measures and paths, so that each has samples from the whole time."""
    samples: Samples = {name: {path: [] for path in connections} for name in MEASURES}
    deadline = time.monotonic() + seconds
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cpus)})
    try:
        while time.monotonic() < deadline:
            for name, measure in MEASURES.items():
                # In a fixed order, the first path would always warm the caches for the others.
                for path in random.sample(list(connections), len(connections)):
                    samples[name][path].append(measure(connections[path]))
        return samples
    finally:
        os.sched_setaffinity(0, cpus)


def _time(operation: Callable[[], None], count: int) -> float:
    """Return the median, which leaves out operations that another process interrupted."""
    times = [time.perf_counter()]
    for _ in range(count):
        operation()
        times.append(time.perf_counter())
    return statistics.median(end - start for start, end in itertools.pairwise(times)) * 1e6
