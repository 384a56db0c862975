"""Slots let several labs share a machine: each number gives unique names and addresses.

A slot is held by a file lock, so it is freed however its process exits. The next lab to start removes what
that process left behind.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Final

from tests.lab.harness import disks

STATE: Final = Path("/var/tmp/weave-lab")
_CGROUPS: Final = Path("/sys/fs/cgroup")
_SLOTS: Final = 40


class NoFreeSlotError(Exception):
    """All slots are held by running labs."""


class Slot:
    """A claimed slot. `prefix` starts all of its names, and `subnet` (`10.200.0`) is its underlay."""

    def __init__(self, number: int, lock: int) -> None:
        self.number = number
        self.prefix = f"wl{number}"
        self.subnet = f"10.{200 + number}.0"
        self.directory = STATE / str(number)
        self._lock = lock
        self._pids = self.directory / "pids.json"

    def remember(self, pid: int) -> None:
        """Record a process to be killed at the end, even when this one crashes before."""
        known = self._recorded()
        known[str(pid)] = _started(pid)
        written = self._pids.with_suffix(".new")
        written.write_text(json.dumps(known))
        written.rename(self._pids)

    def wipe(self) -> None:
        """Kill the recorded processes, then remove namespaces, control groups and disks of this slot."""
        recorded = {int(pid): started for pid, started in self._recorded().items()}
        for pid, started in recorded.items():
            if _started(pid) == started is not None:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        for pid, started in recorded.items():
            _wait_gone(pid, started)
        remove_namespaces(f"{self.prefix}-")
        remove_cgroups(f"{self.prefix}-")
        for disk in self.directory.glob("host*/"):
            disks.erase(disk)
        shutil.rmtree(self.directory, ignore_errors=True)

    def release(self) -> None:
        """Wipe the slot and release its lock."""
        self.wipe()
        os.close(self._lock)

    def _recorded(self) -> dict[str, int | None]:
        try:
            known: dict[str, int | None] = json.loads(self._pids.read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            return {}
        return known


def claim() -> Slot:
    """Clean up after dead labs, and claim the first free slot. Raises NoFreeSlotError."""
    STATE.mkdir(parents=True, exist_ok=True)
    sweep()
    for number in range(_SLOTS):
        if slot := _lock(number):
            slot.wipe()
            slot.directory.mkdir(parents=True)
            return slot
    raise NoFreeSlotError(f"all {_SLOTS} places for labs below {STATE} are in use")


def sweep() -> None:
    """Remove what is left of labs whose process has died."""
    for number in range(_SLOTS):
        if (STATE / str(number)).exists() and (slot := _lock(number)):
            slot.release()


def _lock(number: int) -> Slot | None:
    lock = os.open(STATE / f"{number}.lock", os.O_RDWR | os.O_CREAT)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(lock)
        return None
    return Slot(number, lock)


def remove_namespaces(prefix: str) -> None:
    """Delete the network namespaces whose names have this prefix, and kill the processes in them."""
    for namespace in sorted(Path("/run/netns").glob(f"{prefix}*")):
        listed = subprocess.run(["ip", "netns", "pids", namespace.name], check=False, capture_output=True)
        for pid in listed.stdout.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        subprocess.run(["ip", "netns", "delete", namespace.name], check=False, capture_output=True)


def thaw_cgroups(prefix: str) -> None:
    """Resume paused containers. With control groups of version 1, not even SIGKILL ends them otherwise."""
    for top in _CGROUPS.glob(f"freezer/{prefix}*"):
        for directory, _, _ in os.walk(top):
            with contextlib.suppress(OSError):
                Path(directory, "freezer.state").write_text("THAWED")


def remove_cgroups(prefix: str) -> None:
    """Remove the empty control groups whose top has this prefix, in the one tree or in each controller's."""
    tops = [*_CGROUPS.glob(f"{prefix}*"), *_CGROUPS.glob(f"*/{prefix}*")]
    for top in tops:
        for directory, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(directory)


def _started(pid: int) -> int | None:
    """The process start time in clock ticks since boot, used to detect PID reuse."""
    try:
        after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if after_name[0] == "Z" else int(after_name[19])


def _wait_gone(pid: int, started: int | None, timeout: float = 10) -> None:
    deadline = time.monotonic() + timeout
    while started is not None and _started(pid) == started and time.monotonic() < deadline:
        time.sleep(0.01)
