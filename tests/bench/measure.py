"""Shared benchmark code: paired runs, medians, the result table and signal handling.

Other work often shares the machine, so each measurement alternates with its baseline and the result is the
comparison of the two.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import signal
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from types import FrameType
from typing import Final

NOISE: Final = (
    "Other work may share this machine: timings are noisy. A value with a range is a median (min-max).\n"
    "Baselines alternate with the measurements. Repeat a benchmark that narrowly misses its target."
)


class BenchError(Exception):
    """A benchmark could not run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One line of the table. `is_met` is None if the row has no target."""

    measure: str
    value: str
    baseline: str = ""
    compared: str = ""
    target: str = ""
    is_met: bool | None = None


def alternate(runs: int, **measures: Callable[[], float]) -> dict[str, list[float]]:
    """Run each measurement `runs` times, alternating between them."""
    samples: dict[str, list[float]] = {name: [] for name in measures}
    for _ in range(runs):
        for name, measure in measures.items():
            samples[name].append(measure())
    return samples


def paired_ratio(values: Sequence[float], baseline: Sequence[float]) -> float:
    """Return the median ratio of adjacent runs."""
    return statistics.median(value / base for value, base in zip(values, baseline, strict=True))


def paired_difference(values: Sequence[float], baseline: Sequence[float]) -> float:
    """Return the median difference of adjacent runs."""
    return statistics.median(value - base for value, base in zip(values, baseline, strict=True))


def spread(values: Sequence[float], unit: str, digits: int = 0) -> str:
    """`12 (11-15) ms`: median, lowest and highest."""
    median, lowest, highest = statistics.median(values), min(values), max(values)
    return f"{median:.{digits}f} ({lowest:.{digits}f}-{highest:.{digits}f}) {unit}"


def render(rows: Sequence[Row]) -> str:
    """Format the rows as an aligned table."""
    titles = ("measure", "measured", "baseline", "compared", "target", "")
    marks = {None: "", True: "met", False: "MISSED"}
    lines = [titles] + [
        (row.measure, row.value, row.baseline, row.compared, row.target, marks[row.is_met]) for row in rows
    ]
    widths = [max(len(line[column]) for line in lines) for column in range(len(titles))]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip()
        for line in lines
    )


def run_benchmark(benchmark: Callable[[], list[Row]]) -> None:
    """Entry point of a single benchmark: measure and print the table."""
    prepare_process()
    try:
        rows = benchmark()
    except BenchError as error:
        raise SystemExit(f"not measured: {error}") from error
    print(render(rows))
    print(NOISE)


def run_stream_benchmark(
    benchmark: Callable[[int, int], list[Row]], *, description: str | None, runs: int
) -> None:
    """Entry point of a TCP stream benchmark. `benchmark` receives the number of runs and their duration."""
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=runs)
    parser.add_argument("--seconds", type=int, default=1, help="length of each iperf3 run")
    arguments = parser.parse_args()
    run_benchmark(partial(benchmark, arguments.runs, arguments.seconds))


def prepare_process() -> None:
    """Make the first Ctrl-C or SIGTERM unwind all context managers, and ignore later ones.

    Also allow bytecode caching, which some shells disable, so that programs start as installed ones do.
    """
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

    def end(number: int, frame: FrameType | None) -> None:
        for handled in (signal.SIGINT, signal.SIGTERM):
            signal.signal(handled, signal.SIG_IGN)
        raise KeyboardInterrupt

    for handled in (signal.SIGINT, signal.SIGTERM):
        signal.signal(handled, end)


def process_cpu_s(pid: int) -> float:
    """Return a process's CPU time, including threads that have ended. /proc/PID/stat has only 10 ms ticks."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise BenchError(f"cannot read the CPU time of process {pid}: {os.strerror(error)}")
    return time.clock_gettime(clock.value)
