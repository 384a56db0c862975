"""Removes the namespaces and processes of a test process once it has exited, however it exits.

Fixtures cannot do that alone: when a parallel run is stopped, its workers are killed during their cleanup.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.kernel.harness.namespaces import process_prefix
from tests.lab.harness import slots


@contextmanager
def sweeping() -> Iterator[None]:
    """Start a process that sweeps when the block ends or this process dies."""
    command = [sys.executable, "-m", "tests.sweeper", process_prefix(os.getpid())]
    # In its own session, so that a signal to the whole run does not reach it.
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, cwd=Path(__file__).parents[1], start_new_session=True
    ):
        yield


if __name__ == "__main__":
    sys.stdin.read()
    slots.remove_namespaces(sys.argv[1])
    slots.sweep()
