"""A test run that is stopped removes its namespaces and processes."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

_HERE = Path(__file__).parent


def test_sigterm_removes_namespaces_and_processes() -> None:
    command = [sys.executable, "-m", "pytest", "-qs", "-pno:cacheprovider", f"{_HERE}/waits_for_signal.py"]
    with subprocess.Popen(command, cwd=_HERE.parents[2], stdout=subprocess.PIPE, text=True) as run:
        assert run.stdout is not None
        try:
            namespace = next(line for line in run.stdout if line.startswith("ready ")).split()[1]
            pids = subprocess.check_output(["ip", "netns", "pids", namespace], text=True).split()
        finally:
            run.send_signal(signal.SIGTERM)
            run.communicate()
    assert pids
    assert not Path("/run/netns", namespace).exists()
    assert [pid for pid in pids if _is_running(pid)] == []


def _is_running(pid: str) -> bool:
    """A zombie has no executable."""
    return Path(f"/proc/{pid}/exe").exists()
