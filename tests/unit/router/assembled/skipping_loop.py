"""An event loop with real loopback sockets and threads, whose clock moves only while all of them are idle.

So a minute passes in milliseconds, and no timeout expires because the machine is slow.
"""

import asyncio
import selectors
import socket
import time
from types import SimpleNamespace

from weave_cli.base.clock import read_steady

#: Each iteration takes this long, because a timer must fire after its time.
_TICK_S = 1e-6
#: More iterations without a pause are an endless loop.
_MAX_ITERATIONS = 20_000


class SkippingLoop(asyncio.SelectorEventLoop):
    """Also sets the clocks of weave_cli.base.clock."""

    def __init__(self, monkeypatch):
        self._now = 0.0
        self._iterations = 0
        self._threads = 0
        #: Added to the steady clock to get the system time.
        self.epoch = time.time()
        self._marker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._marker.bind(("127.0.0.1", 0))
        self._marker.connect(self._marker.getsockname())
        selector = selectors.DefaultSelector()
        self._select, selector.select = selector.select, self._select_or_skip
        super().__init__(selector)
        clocks = SimpleNamespace(clock_gettime=lambda _: self._now, time=lambda: self.epoch + self._now)
        monkeypatch.setattr("weave_cli.base.clock.time", clocks)
        monkeypatch.setattr("weave_cli.daemon.tasks._PHASE_S", read_steady())
        # The loop does not know of that function's threads.
        monkeypatch.setattr(
            "weave_cli.router.peers.configured_peers.in_thread", lambda work, _name: asyncio.to_thread(work)
        )

    def time(self):
        return self._now

    def run_in_executor(self, executor, function, *arguments):
        future = super().run_in_executor(executor, function, *arguments)
        self._threads += 1
        future.add_done_callback(self._on_thread_done)
        return future

    def close(self):
        super().close()
        self._marker.close()

    def _on_thread_done(self, _future):
        self._threads -= 1

    def _select_or_skip(self, timeout_s):
        self._now += _TICK_S
        self._iterations += 1
        if self._iterations > _MAX_ITERATIONS:
            self._iterations = 0
            raise AssertionError("a task never waits")
        if timeout_s == 0:
            return self._select(0)
        if self._threads or timeout_s is None:
            return self._select(None)
        # A busy kernel defers loopback packets. It keeps their order, so this one arrives after the others.
        self._marker.send(b".")
        self._marker.recv(1)
        if not (events := self._select(0)):
            self._now += timeout_s
            self._iterations = 0
        return events
