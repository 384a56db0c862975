"""Runs collected tests in a forked process, so that a run pays for no imports and leaves no trace."""

from __future__ import annotations

import ctypes
import multiprocessing
import os
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol

_PR_SET_PDEATHSIG = 1


@dataclass
class Result:
    """The result of one test."""

    error: str = ""
    has_hung: bool = False
    seconds: float = 0.0
    #: The executed lines of the traced files, as pairs of file name and number.
    lines: set[tuple[str, int]] = field(default_factory=set)


def run_tests(
    tests: Sequence[pytest.Item],
    limit_s: Callable[[pytest.Item], float],
    *,
    prepare: Callable[[], None] = lambda: None,
    traced: Collection[str] = (),
) -> Iterator[tuple[pytest.Item, Result]]:
    """Call `prepare` in a new process, and run the tests there up to the first failure.

    limit_s: the time after which a test has hung. Time in which it waits for a CPU does not count.
    """
    reader, writer = multiprocessing.Pipe(duplex=False)
    with reader, tempfile.TemporaryDirectory(prefix="", ignore_cleanup_errors=True) as directory:
        if (pid := os.fork()) == 0:
            try:
                _detach(directory)
                _serve(tests, prepare, traced, writer)
            finally:
                os._exit(0)
        writer.close()
        try:
            for test in tests:
                result = _receive(reader, pid, limit_s(test))
                yield test, result
                if result.error:
                    return
        finally:
            os.kill(pid, signal.SIGKILL)
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def end_with_parent() -> None:
    """Have this process killed when its parent ends, or a hanging test would outlive an interrupted run."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))


def _receive(reader: Connection, pid: int, limit_s: float) -> Result:
    began = _read_unloaded_time(pid)
    while not reader.poll(0.2):
        if _read_unloaded_time(pid) - began > limit_s:
            return Result(f"no result after {limit_s:.0f} s", has_hung=True)
    try:
        result = reader.recv()
    except EOFError:
        return Result("the process ended")
    result.seconds = _read_unloaded_time(pid) - began
    return result


def _read_unloaded_time(pid: int) -> float:
    """A clock that stands still while the process waits for a CPU."""
    with suppress(FileNotFoundError):  # a kernel without scheduler statistics
        return time.monotonic() - int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9
    return time.monotonic()


def _detach(directory: str) -> None:
    end_with_parent()
    os.setpgid(0, 0)
    os.environ["PYTEST_DEBUG_TEMPROOT"] = directory
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(null, descriptor)


def _serve(tests, prepare, traced, writer: Connection) -> None:
    try:
        prepare()
    except Exception as error:
        writer.send(Result(repr(error)))
        return
    lines = set()

    def trace(frame, _event, _argument):
        if frame.f_code.co_filename not in traced:
            return None
        lines.add((frame.f_code.co_filename, frame.f_lineno))
        return trace

    if traced:
        threading.settrace(trace)
        sys.settrace(trace)
    for test, following in zip(tests, [*tests[1:], None], strict=True):
        lines.clear()
        reports = runtestprotocol(test, log=False, nextitem=following)
        errors = [report.longreprtext or "failed" for report in reports if report.failed]
        writer.send(Result("\n".join(errors), lines=set(lines)))
