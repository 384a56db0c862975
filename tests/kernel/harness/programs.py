"""Router processes in host namespaces, controlled through the HTTP API that all routers have."""

from __future__ import annotations

import contextlib
import http.client
import os
import select
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from tests.kernel.harness.forked_router import ForkedRouter
from tests.kernel.harness.namespaces import Host, call_in

Response = tuple[int, str]


class Program:
    """A restartable process on a host, with its state in a directory that outlives it."""

    def __init__(self, host: Host, state: Path) -> None:
        self.host = host
        self.state = state
        self.state.mkdir(exist_ok=True)
        self._log_path = state.with_suffix(".log")
        self._process: subprocess.Popen[bytes] | ForkedRouter | None = None
        self._shall_run = False

    @property
    def pid(self) -> int:
        assert self._process
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def has_died(self) -> bool:
        """True if the process exited without being stopped."""
        return self._shall_run and not self.is_running

    def run(self, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        """Start the process; its output is available from `log`."""
        with open(self._log_path, "ab") as log:
            self._process = subprocess.Popen(
                ["ip", "netns", "exec", self.host.namespace, *command],
                cwd=self.state,
                env={**os.environ, **(environment or {})},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self._shall_run = True

    def wait_until_ready(self) -> None:
        eventually(lambda: self.has_died or self.ask("GET", "/status")[0] == 200, self.log)
        assert self.is_running, self.log()

    def kill(self) -> None:
        """Kill the process and its children, as in a power failure."""
        assert self._process
        self._shall_run = False
        children = open_children(self.pid) if self.is_running else []
        self._process.kill()
        self._process.wait()
        for child in children:  # the forwarder would keep the UDP port from the next router
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(child, signal.SIGKILL)
            exit_poll = select.poll()
            exit_poll.register(child, select.POLLIN)
            exit_poll.poll()
            os.close(child)

    def stop(self) -> int:
        """Stop the process gracefully and return its exit status."""
        assert self._process
        self._shall_run = False
        self._terminate()
        return self._process.wait(20)

    def _terminate(self) -> None:
        assert self._process
        self._process.terminate()

    def log(self) -> str:
        return self._log_path.read_text(errors="replace")

    def ask(
        self,
        method: str,
        path: str,
        timeout_s: float = 10,
        body: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Return the status and the body; status 0 if there is no response."""

        def call() -> Response:
            connection = http.client.HTTPConnection("127.0.0.1", 6784, timeout=timeout_s)
            with contextlib.closing(connection):
                connection.request(method, path, body, dict(headers or {}))
                response = connection.getresponse()
                return response.status, response.read().decode()

        with contextlib.suppress(OSError, http.client.HTTPException):
            return call_in(self.host.namespace, call)
        return 0, ""


def open_children(pid: int) -> list[int]:
    """Return a file descriptor for each child of the main thread."""
    descriptors = []
    with contextlib.suppress(FileNotFoundError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                descriptors.append(os.pidfd_open(int(child)))
    return descriptors


def eventually(condition: Callable[[], object], describe: Callable[[], str], timeout_s: float = 30) -> None:
    """Wait until the condition is true. After the timeout, fail with the text from `describe`."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, describe()
        time.sleep(0.1)
