"""An event loop with real sockets and threads, whose clock moves only when all of them are waiting.

So a minute passes in no time, and no timeout expires because the machine is slow.
"""

import asyncio
import contextvars
import select
import selectors
import socket
import threading
import time
from contextlib import contextmanager
from types import SimpleNamespace

from weave_cli.base.clock import read_steady

#: Each iteration takes this long, because asyncio fires a timer only after its time.
_TICK_S = 1e-6
#: More iterations without a pause are an endless loop.
_MAX_ITERATIONS = 50_000
#: A thread that works for this many real seconds is stuck.
_THREAD_LIMIT_S = 120


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """Also sets the steady clock of weave_cli.base.clock, and with `moves_system_time` its system time."""

    def __init__(self, monkeypatch, *, moves_system_time=False):
        self._marker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._marker.bind(("127.0.0.1", 0))
        self._marker.connect(self._marker.getsockname())
        self._now = 0.0
        self._iterations = 0
        self._lock = threading.Condition()
        self._thread_count = 0
        #: For each thread that has begun to wait, a function that tells whether it still has to.
        self._waits = []
        selector = selectors.DefaultSelector()
        self._select, selector.select = selector.select, self._select_or_skip
        super().__init__(selector)
        read_time = (lambda: self.epoch + self.time()) if moves_system_time else time.time
        clock = SimpleNamespace(clock_gettime=lambda _: self._now, time=read_time, sleep=time.sleep)
        monkeypatch.setattr("weave_cli.base.clock.time", clock)
        #: Added to the steady clock to get the system time.
        self.epoch = time.time() - self.time()
        monkeypatch.setattr("weave_cli.daemon.tasks._PHASE_S", read_steady())
        monkeypatch.setattr("weave_cli.daemon.tasks.threading", SimpleNamespace(Thread=self._make_thread))
        monkeypatch.setattr(
            "weave_cli.engine.async_client.threading", SimpleNamespace(Lock=lambda: _Lock(self))
        )
        monkeypatch.setattr("weave_cli.engine.inspections.Thread", self._make_thread)
        receive = socket.socket.recv_into

        def wait_and_receive(sock, *arguments):
            if sock.gettimeout() != 0:
                self._wait_for_data(sock.fileno())
            return receive(sock, *arguments)

        monkeypatch.setattr(socket.socket, "recv_into", wait_and_receive)

    def time(self):
        return read_steady()

    def run_in_executor(self, executor, function, *arguments):
        future = super().run_in_executor(executor, function, *arguments)
        self._count_thread(1)
        future.add_done_callback(lambda _: self._count_thread(-1))
        return future

    async def shutdown_default_executor(self, timeout=None):  # noqa: ASYNC109
        """Ignore the timeout of Python 3.12 and later: the clock would skip to it while the threads end."""
        await super().shutdown_default_executor()

    def close(self):
        super().close()
        self._marker.close()

    def _make_thread(self, target, **options):
        def run():
            try:
                target()
            finally:
                self._count_thread(-1)
                self._write_to_self()

        self._count_thread(1)
        return threading.Thread(target=contextvars.copy_context().run, args=(run,), **options)

    def _count_thread(self, change):
        with self._lock:
            self._thread_count += change

    def _wait_for_data(self, descriptor):
        """Wait without reading, so that the thread counts as working from the moment that data arrives."""
        if not _is_readable(descriptor, 0):
            with self._waiting(lambda: not _is_readable(descriptor, 0)):
                _is_readable(descriptor, None)

    @contextmanager
    def _waiting(self, is_blocked):
        with self._lock:
            self._waits.append(is_blocked)
        self._write_to_self()
        yield
        with self._lock:
            self._waits.remove(is_blocked)

    def _select_or_skip(self, timeout_s):
        self._now += _TICK_S
        self._iterations += 1
        if self._iterations > _MAX_ITERATIONS:
            self._iterations = 0
            raise AssertionError("a task never waits")
        # The threads come first: once they wait, the selector shows all that they have sent.
        with self._lock:
            is_working = self._thread_count > sum(is_blocked() for is_blocked in self._waits)
        if timeout_s is None or (timeout_s and is_working):
            events = self._select(_THREAD_LIMIT_S)
            assert events, "a thread is stuck"
            return events
        if timeout_s:
            # A busy kernel defers loopback packets. It keeps their order, so this one arrives last.
            self._marker.send(b".")
            self._marker.recv(1)
        events = self._select(0)
        if timeout_s and not events:
            self._now += timeout_s
            self._iterations = 0
        return events


class _Lock:
    """A lock whose holder may be waiting for a socket, so that the threads behind it are waiting too."""

    def __init__(self, loop):
        self._loop = loop
        self._is_held = False

    def __enter__(self):
        with self._loop._lock:
            if self._is_held:
                with self._loop._waiting(lambda: self._is_held):
                    self._loop._lock.wait_for(lambda: not self._is_held)
            self._is_held = True

    def __exit__(self, *_):
        with self._loop._lock:
            self._is_held = False
            self._loop._lock.notify_all()


def _is_readable(descriptor, timeout_ms):
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(timeout_ms))
