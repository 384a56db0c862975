"""Memory of the four daemon processes, CPU time of some commands, and the duration of `docker run`.

    python -m tests.bench.bench_footprint [COMMIT]

With a commit, the second host runs that one as the baseline. The two hosts are connected, use the default
configuration, and have each run one container on the network `weave` and one through the proxy.

Memory is the PSS that the four processes would have if they were alone on the machine: each physical page
is divided among those of them that map it. The kernel's own figure also divides it among other processes,
such as the daemons of other lab hosts. CPU time is that of all processes on the host, including Docker's.
"""

from __future__ import annotations

import base64
import os
import re
import sys
import time
from array import array
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from tests.bench.docker_hosts import Hosts, Watch, on_new_hosts, time_on
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_benchmark, spread
from tests.lab.harness.hosts import LabHost
from tests.releases import read_git

_RUNS: Final = 3
_DOCKER_RUNS: Final = 30
_DOCKER_RUN: Final = "docker run --rm --net=weave busybox true"
_TARGET_MB: Final = 140
#: The plugin starts its periodic work after the launch has returned.
_SETTLE_S: Final = 3.0
_BASELINE: Final = "/var/lib/baseline"
#: The module of the fourth process, sleeve, differs between releases.
_PROGRAMS: Final = ("router", "proxy", "plugin")
_NAMES: Final = (*_PROGRAMS, "sleeve")
_PAGE_SIZE: Final = os.sysconf("SC_PAGE_SIZE")
#: Parts of an entry in /proc/PID/pagemap.
_PRESENT, _FRAME_MASK = 1 << 63, (1 << 55) - 1


def collect(hosts: Hosts, baseline: str = "") -> list[Row]:
    """Measure the first host, and compare it with the second if that runs the commit `baseline`."""
    weave = dict.fromkeys(hosts, "weave")
    if baseline:
        archive = base64.b64encode(read_git("archive", baseline, "weave_cli")).decode()
        hosts[1].run(f"mkdir {_BASELINE} && base64 -d | tar -x -C {_BASELINE}", stdin=archive)
        hosts[1].run(f"python -m compileall -q {_BASELINE}", timeout=120)
        weave[hosts[1]] = f"PYTHONPATH={_BASELINE} weave"
    for host in hosts:
        host.run(f"{weave[host]} setup", timeout=300)
    measured = hosts if baseline else hosts[:1]

    def cpu_row(measure: str, script: str, repeats: int = 1) -> Row:
        runs = {
            host.name: partial(measure_cpu_ms, host, script.format(weave=weave[host]), repeats)
            for host in measured
        }
        return compare(f"CPU time of {measure}", *alternate(_RUNS, **runs).values())

    def compare(measure: str, own: list[float], *other: list[float]) -> Row:
        return Row(
            measure=measure,
            value=spread(own, "ms"),
            baseline=f"{baseline} {spread(other[0], 'ms')}" if other else "",
            compared=f"{paired_ratio(own, other[0]):.2f} x" if other else "",
        )

    rows = [
        cpu_row("weave --help", "{weave} --help", repeats=10),
        cpu_row("weave launch and reset", "{weave} launch && {weave} reset"),
    ]
    _use(hosts, weave)
    own, *other = map(read_memory_mb, measured)
    completion = "COMP_LINE='weave attach ' _WEAVE_COMPLETE=bash_complete {weave}"
    rows.append(cpu_row("completing a container's name", completion, repeats=10))
    rows += [
        cpu_row(f"weave {name}", f"{{weave}} {name}", repeats=3) for name in ("dns-args", "status", "ps")
    ]
    runs = {host.name: partial(time_on, host, _DOCKER_RUN) for host in measured}
    rows.append(compare(_DOCKER_RUN, *alternate(_DOCKER_RUNS, **runs).values()))
    return rows + [
        Row(
            measure=f"PSS, {name}",
            value=f"{size:.1f} MB",
            baseline=f"{baseline} {other[0][name]:.1f} MB" if other else "",
            compared=f"{size / other[0][name]:.2f} x" if other else "",
            target=f"<= {_TARGET_MB} MB" if name == "total" else "",
            is_met=size <= _TARGET_MB if name == "total" else None,
        )
        for name, size in own.items()
    ]


def _use(hosts: Hosts, weave: dict[LabHost, str]) -> None:
    """Launch and use both hosts, so that the daemons have loaded what they load on demand."""
    connected = Watch(hosts[1], "/status/connections", " established ")
    for host, peer in zip(hosts, ("", hosts[0].ip), strict=True):
        host.run(f"{weave[host]} launch {peer}")
    connected.wait()
    for host in hosts:
        host.run("docker run -d --init --net=weave busybox sleep 1d")
        host.run(f"eval $({weave[host]} env) && docker run -d --init busybox sleep 1d")
        host.run(f"{weave[host]} status")
    time.sleep(_SETTLE_S)


def _list_processes(host: LabHost) -> list[Path]:
    return [path for path in host.outside("/proc").iterdir() if path.name.isdecimal()]


def measure_cpu_ms(host: LabHost, script: str, repeats: int) -> float:
    """Return the CPU time that one run of the script costs the host."""
    before = _host_cpu_s(host)
    # The shell's parent is outside the host, so the shell reports the time of its own children.
    stat = host.run(f"for _ in $(seq {repeats}); do {script} || exit; done >/dev/null; cat /proc/$$/stat")
    return (_host_cpu_s(host) - before + _parse_cpu_s(stat)) * 1000 / repeats


def _host_cpu_s(host: LabHost) -> float:
    """A process that has ended counts as part of its parent."""
    total = 0.0
    for process in _list_processes(host):
        with suppress(FileNotFoundError, ProcessLookupError):
            total += _parse_cpu_s((process / "stat").read_text())
    return total


def _parse_cpu_s(stat: str) -> float:
    """Add up utime, stime, cutime and cstime."""
    return sum(map(int, stat.rpartition(")")[2].split()[11:15])) / os.sysconf("SC_CLK_TCK")


def read_memory_mb(host: LabHost) -> dict[str, float]:
    """Return each daemon's PSS and the total. Raises BenchError unless all but the proxy run."""
    frames: dict[str, set[int]] = {}
    for process in _list_processes(host):
        with suppress(FileNotFoundError, ProcessLookupError):
            if match := re.search(r"\0-m\0weave_cli\.([\w.]+)", (process / "cmdline").read_text()):
                frames[match[1] if match[1] in _PROGRAMS else "sleeve"] = set(_read_frames(process))
    if not {*_NAMES} - {"proxy"} <= {*frames} or any(len(pages) < 2 for pages in frames.values()):
        raise BenchError(f"cannot read the pages of all daemons on {host.name}")
    users = Counter(frame for pages in frames.values() for frame in pages)
    sizes = {name: sum(_PAGE_SIZE / users[frame] for frame in frames.get(name, ())) / 1e6 for name in _NAMES}
    return {**sizes, "total": sum(sizes.values())}


def _read_frames(process: Path) -> Iterator[int]:
    """Yield the numbers of the physical pages that a process maps."""
    with open(process / "pagemap", "rb", buffering=0) as pagemap:
        for line in (process / "maps").read_text().splitlines():
            start, end = (int(address, 16) // _PAGE_SIZE for address in line.split()[0].split("-"))
            entries = array("Q", os.pread(pagemap.fileno(), (end - start) * 8, start * 8))
            yield from (entry & _FRAME_MASK for entry in entries if entry & _PRESENT)


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, partial(collect, baseline="".join(sys.argv[1:2]))))
