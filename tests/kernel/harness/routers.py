"""Our router as a process in a namespace."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.kernel.harness.forked_router import ForkedRouter
from tests.kernel.harness.namespaces import Host
from tests.kernel.harness.programs import Program, eventually

_COMMAND = [sys.executable, "-m", "weave_cli.router"]


class Router(Program):
    """A router without weaveDNS."""

    def __init__(self, host: Host, state: Path, *, is_forked: bool = False) -> None:
        """A fork starts sooner, but /proc shows the command line and environment of another process."""
        super().__init__(host, state)
        self._is_forked = is_forked

    def run(self, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        """Only the plain command is forked, since a fork would ignore a test's changes to it."""
        program, arguments = command[: len(_COMMAND)], command[len(_COMMAND) :]
        if self._is_forked and program == _COMMAND and not environment:
            self._process = ForkedRouter(self.host.namespace, arguments, self.state, self._log_path)
            self._shall_run = True
        else:
            super().run(command, environment)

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
        self.run([*_COMMAND, *arguments])


def overlays(router: Router) -> list[str]:
    """Names of the overlays of the established connections."""
    status, text = router.ask("GET", "/status/connections")
    assert status == 200
    return [line.split()[3] for line in text.splitlines() if " established " in line]


def wait_for_overlays(router: Router, wanted: list[str]) -> None:
    eventually(lambda: overlays(router) == wanted, router.log)
