"""Our router as a process in a namespace."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.kernel.forked_router import ForkedRouter
from tests.kernel.namespaces import Host
from tests.kernel.programs import Program


class Router(Program):
    """A router without weaveDNS."""

    def __init__(self, host: Host, state: Path, *, is_forked: bool = False) -> None:
        """A fork starts sooner, but /proc shows the command line and environment of another process."""
        super().__init__(host, state)
        self.is_forked = is_forked

    def start(self, *options: str) -> None:
        """Start and wait until it is ready."""
        self._spawn(*options)
        self.wait_until_ready()

    def fail_to_start(self, *options: str) -> int:
        """Start a router that is expected to exit, and return its exit status."""
        self._spawn(*options)
        self._shall_run = False
        assert self._process
        return self._process.wait(20)

    def _spawn(self, *options: str) -> None:
        number = self.host.number
        arguments = [
            *(f"--state-dir={self.state}", "--no-dns", f"--nickname=host{number}"),
            f"--name=7a:00:00:00:00:{number:02x}",
            *options,
        ]
        if self.is_forked:
            self._process = ForkedRouter(self.host.namespace, arguments, self.state, self._log_path)
            self._shall_run = True
        else:
            self.run([sys.executable, "-m", "weave_cli.router", *arguments])
