"""The router's startup time and idle resource usage.

    python -m tests.bench.bench_router [--seconds 60]

Routers are plain processes in network namespaces, so Docker does not affect the results.
"""

from __future__ import annotations

import argparse
import os
import re
import resource
import shutil
import statistics
import sys
import time
from functools import partial
from pathlib import Path
from typing import Final

from tests.bench.measure import (
    Row,
    alternate,
    paired_difference,
    paired_ratio,
    run_benchmark,
    spread,
    time_command,
)
from tests.bench.routers import Node, nodes

_RUNS: Final = 5
_IDLE_S: Final = 60.0
#: Time for the activity after startup and new connections to end.
_SETTLE_S: Final = 30.0
_START_TARGET_S: Final = 0.5
_MEMORY_TARGET_MB: Final = 70.0
_CPU_TARGET_PERCENT: Final = 0.1


def collect(idle_s: float = _IDLE_S) -> list[Row]:
    """Measure startup and idle usage."""
    return [*_measure_start(), *_measure_idle(idle_s)]


def _measure_start() -> list[Row]:
    """Time startup on a host without a bridge, compared with only importing the router."""
    ready: list[float] = []
    spent: list[float] = []
    imports_cpu: list[float] = []

    def start(node: Node) -> float:
        start_time = time.perf_counter()
        pid = node.start_router()
        answered, is_up = node.wait_until_ready()
        spent.append(cpu_seconds(pid))
        ready.append(is_up - start_time)
        node.stop_router()
        _reset_host(node)
        return answered - start_time

    def import_only(node: Node) -> float:
        before = _finished_cpu_seconds()
        taken = time_command([*node.entry, sys.executable, "-c", "import weave_cli.router.program"]) / 1000
        imports_cpu.append(_finished_cpu_seconds() - before)
        return taken

    with nodes(1) as (node,):
        samples = alternate(_RUNS, answers=partial(start, node), imports=partial(import_only, node))
    answers, imports = samples["answers"], samples["imports"]
    overhead_s = paired_difference(answers, imports)
    baseline = f"its imports alone {spread(imports, 's', 2)}"
    return [
        Row(
            measure="router start until the API responds",
            value=spread(answers, "s", 2),
            baseline=baseline,
            compared=f"{paired_ratio(answers, imports):.2f} x baseline, {overhead_s:+.2f} s",
            target=f"<= {_START_TARGET_S:+} s",
            is_met=overhead_s <= _START_TARGET_S,
        ),
        Row(
            measure="router start until ready",
            value=spread(ready, "s", 2),
            baseline=baseline,
            compared=f"{paired_ratio(ready, imports):.2f} x baseline",
        ),
        Row(
            measure="router start: CPU time",
            value=spread(spent, "s", 2),
            baseline=f"its imports alone {spread(imports_cpu, 's', 2)}",
            compared=f"{paired_ratio(spent, imports_cpu):.2f} x baseline",
        ),
    ]


def _reset_host(node: Node) -> None:
    """Remove the router's devices and state, so that the next start is a first start."""
    for device in ("weave-vxlan", "weave"):
        time_command([*node.entry, "ip", "link", "delete", device])
    shutil.rmtree(node.directory)
    node.directory.mkdir()


def _measure_idle(idle_s: float) -> list[Row]:
    """Measure three idle, fully connected routers."""
    with nodes(3) as routers:
        addresses = [node.address for node in routers]
        pids = [node.start_router(*addresses[:number]) for number, node in enumerate(routers)]
        for node in routers:
            node.wait_until_ready()
            node.wait_until_connected()
        time.sleep(_SETTLE_S)
        before = [cpu_seconds(pid) for pid in pids]
        wakeups_before = [_context_switches(pid) for pid in pids]
        start_time = time.monotonic()
        time.sleep(idle_s)
        spent_s = time.monotonic() - start_time
        shares = [
            (cpu_seconds(pid) - earlier) / spent_s * 100 for pid, earlier in zip(pids, before, strict=True)
        ]
        wakeups = [
            (_context_switches(pid) - earlier) / spent_s
            for pid, earlier in zip(pids, wakeups_before, strict=True)
        ]
        memory = [_resident_mb(pid) for pid in pids]
    idle_python = [_measure_python() for _ in range(_RUNS)]
    per_minute = statistics.median(shares) / 100 * 60
    return [
        Row(
            measure=f"idle router, two peers, {spent_s:.0f} s: CPU",
            value=spread(shares, "% of a core", 2),
            baseline=f"python -c pass {spread(idle_python, 's', 3)}",
            compared=f"{per_minute / statistics.median(idle_python):.1f} x baseline per minute",
            target=f"<= {_CPU_TARGET_PERCENT} %",
            is_met=statistics.median(shares) <= _CPU_TARGET_PERCENT,
        ),
        Row(measure="idle router: wakeups", value=spread(wakeups, "times/s", 1)),
        Row(
            measure="idle router: resident memory",
            value=spread(memory, "MB", 1),
            target=f"<= {_MEMORY_TARGET_MB:.0f} MB",
            is_met=max(memory) <= _MEMORY_TARGET_MB,
        ),
    ]


def _measure_python() -> float:
    """Return the CPU time of an empty Python program."""
    before = _finished_cpu_seconds()
    time_command([sys.executable, "-c", "pass"])
    return _finished_cpu_seconds() - before


def _finished_cpu_seconds() -> float:
    """Return the CPU time of all finished child processes."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of the process and its finished children."""
    after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, after_name[11:15])) / os.sysconf("SC_CLK_TCK")


def _context_switches(pid: int) -> int:
    """Count the voluntary context switches of all threads."""
    return sum(
        int(count)
        for status in Path(f"/proc/{pid}/task").glob("*/status")
        for count in re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", status.read_text(), re.MULTILINE)
    )


def _resident_mb(pid: int) -> float:
    resident = re.search(r"^VmRSS:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    assert resident is not None
    return int(resident[1]) * 1024 / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=_IDLE_S, help="how long to measure the idle router")
    arguments = parser.parse_args()
    run_benchmark(partial(collect, arguments.seconds))


if __name__ == "__main__":
    main()
