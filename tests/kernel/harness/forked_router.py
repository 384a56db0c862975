"""Starts routers as forks of one process, since imports take most of the CPU time of a short-lived router."""

from __future__ import annotations

import ctypes
import multiprocessing
import os
import runpy
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

_CLONE_NEWNS = 0x20000
_CLONE_NEWNET = 0x40000000
_MS_REC = 0x4000
_MS_SLAVE = 0x80000
_MNT_DETACH = 2

_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload([__name__, "weave_cli.router.program", "pyroute2"])


class ForkedRouter:
    """`ip netns exec NAMESPACE python -m weave_cli.router`, with the methods of `Popen` that tests use."""

    def __init__(self, namespace: str, arguments: Sequence[str], directory: Path, log: Path) -> None:
        log.touch()
        self._process = _CONTEXT.Process(
            target=_run, args=(namespace, arguments, directory, log, dict(os.environ)), daemon=True
        )
        self._process.start()
        self.pid = self._process.pid
        self.kill = self._process.kill
        self.terminate = self._process.terminate

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        self._process.join(timeout)
        if self._process.exitcode is None:
            raise subprocess.TimeoutExpired("the router", timeout)
        return self._process.exitcode


def _run(
    namespace: str, arguments: Sequence[str], directory: Path, log: Path, environment: Mapping[str, str]
) -> None:
    with open(log, "ab") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    _enter(namespace)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:] = arguments
    runpy.run_module("weave_cli.router", run_name="__main__", alter_sys=True)


def _enter(namespace: str) -> None:
    """Enter the network namespace, and mount a private /sys that shows its devices."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open(f"/run/netns/{namespace}") as file:
        _check(libc.setns(file.fileno(), _CLONE_NEWNET))
    _check(libc.unshare(_CLONE_NEWNS))
    _check(libc.mount(b"none", b"/", None, _MS_SLAVE | _MS_REC, None))
    _check(libc.umount2(b"/sys", _MNT_DETACH))
    _check(libc.mount(b"sysfs", b"/sys", b"sysfs", 0, None))


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "cannot enter the host")
