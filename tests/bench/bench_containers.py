"""How a host's costs grow with the number of containers, compared with a Docker bridge network.

    python -m tests.bench.bench_containers [--engine VERSION] [CONTAINERS ...]
    python -m tests.bench.bench_containers [--engine VERSION] --exited 1000

All containers have `--restart=always`. Command times are medians of five runs. Restarts are timed once, until
no more containers start: Docker loses some if it cannot stop them all within its timeout. 500 containers take
half an hour.

`--exited` instead runs that many jobs without `--rm` on a /24, so that its addresses wrap around. It prints
the CPU time of dockerd and the plugin for each kind of start, before and after the jobs, and the ratio. Each
is the median of nine starts, with the work that follows them. The bridge is measured while weave is stopped.
Exited containers make a start more expensive for dockerd, which searches them whenever a daemon lists
containers.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Final

from tests.bench.docker_hosts import time_on
from tests.bench.growth import Figures, render_growth
from tests.bench.measure import BenchError, prepare_process
from tests.lab import needs
from tests.lab.harness import engines
from tests.lab.harness.box import BoxError
from tests.lab.harness.hosts import EngineStartError, Lab, LabHost
from tests.lab.harness.shell import CommandError

_SIZES: Final = (10, 100)
_STALLED_S: Final = 45.0
_RUNS: Final = 5
_CPU_RUNS: Final = 9
_DOCKERD: Final = {"dockerd": "pgrep -o -x dockerd"}
_PLUGIN: Final = {"plugin": "pgrep -n -f 'm weave_cli[.]plugin'"}
_DEADLINE_S: Final = 1800.0
_LABEL_FILTER: Final = "--filter label=bench"


def measure(host: LabHost, count: int, network: str) -> Figures:
    """Measure with `count` containers on an existing network."""
    run = f"docker run -d --init --restart=always --label bench --net={network} busybox sleep 1d"
    host.run(f"seq {count} | xargs -P4 -I. {run}", timeout=_DEADLINE_S)
    commands = {"docker run": f"docker run --rm --net={network} busybox true", "docker ps": "docker ps"}
    if network == "weave":
        commands |= {"weave ps": "weave ps", "weave status": "weave status"}
    figures = {
        f"{name}, ms": statistics.median(time_on(host, command) for _ in range(_RUNS))
        for name, command in commands.items()
    }
    if network == "weave":
        figures["weave stop and launch, s"] = time_on(host, "{ weave stop && weave launch; }") / 1000
    for name, down, up in (
        ("engine restart", host.stop_engine, host.start_engine),
        ("power cut", host.power_off, host.boot),
    ):
        before = list_addresses(host)
        figures[f"{name}, s"], running = time_restart(host, count, down, up)
        figures[f"{name}, not restarted"] = count - running
        figures[f"{name}, addresses changed"] = len(list_addresses(host) - before)
        _replace_stopped(host, run)
        print(network, count, {key: round(value, 1) for key, value in figures.items()}, file=sys.stderr)
    host.run(f"docker ps -aq {_LABEL_FILTER} | xargs docker rm -f", timeout=_DEADLINE_S)
    return figures


def measure_exited(host: LabHost, count: int) -> dict[str, Figures]:
    """Measure starts on a created network and on a bridge, without and with `count` exited containers."""
    bridge = _measure_starts(host, "plain", _DOCKERD)
    host.run("weave launch && weave network create --subnet 10.48.0.0/24 jobs", timeout=300)
    weave = _measure_starts(host, "jobs", _DOCKERD | _PLUGIN)
    job = "docker run --net=jobs busybox sleep 0.3"  # long enough for the plugin to see its address
    host.run(f"seq {count} | xargs -P4 -I@ {job}", timeout=2 * _DEADLINE_S)
    columns = _compare("weave", count, weave, _measure_starts(host, "jobs", _DOCKERD | _PLUGIN))
    host.run("weave stop", timeout=300)
    return columns | _compare("bridge", count, bridge, _measure_starts(host, "plain", _DOCKERD))


def _compare(label: str, count: int, before: Figures, after: Figures) -> dict[str, Figures]:
    ratios = {name: after[name] / value for name, value in before.items()}
    return {f"{label} 0": before, f"{label} {count}": after, f"{label} x": ratios}


def _measure_starts(host: LabHost, network: str, programs: Mapping[str, str]) -> Figures:
    run = f"docker run -d --init --net={network} --name app busybox sleep 1d"
    host.run(run)
    commands = {
        "docker run": f"docker run --rm --net={network} busybox true",
        "docker restart": "docker restart app",
        "replacement": f"docker rm -f app && {run}",
    }
    figures = {}
    for name, command in commands.items():
        readings = [_read_cpu_ms(host, programs)]
        for _ in range(_CPU_RUNS):
            host.run(f"{command} && sleep 3")  # the plugin follows events up to 2 s later
            readings.append(_read_cpu_ms(host, programs))
        for program in programs:
            used_ms = (after[program] - before[program] for before, after in pairwise(readings))
            figures[f"{name}, {program}, CPU ms"] = statistics.median(used_ms)
    host.run("docker rm -f app")
    return figures


def _read_cpu_ms(host: LabHost, programs: Mapping[str, str]) -> dict[str, float]:
    times = {}
    for program, find_pid in programs.items():
        user, system = host.run(f"cut -d' ' -f14,15 /proc/$({find_pid})/stat").split()
        times[program] = (int(user) + int(system)) * 1000 / os.sysconf("SC_CLK_TCK")
    return times


def _measure_running(host: LabHost, counts: Sequence[int]) -> dict[str, Figures]:
    bridge = {f"bridge {count}": measure(host, count, "plain") for count in counts}
    host.run("weave launch", timeout=300)
    return {f"weave {count}": measure(host, count, "weave") for count in counts} | bridge


def time_restart(
    host: LabHost, count: int, down: Callable[[], None], up: Callable[[], None]
) -> tuple[float, int]:
    """Return the seconds until the last container restarted, and the number of running containers."""
    start_time = time.monotonic()
    down()
    try:
        up()
    except EngineStartError:  # hundreds of containers exceed the lab's timeout
        host.run("until docker version; do sleep 1; done", timeout=_DEADLINE_S)
    running, grew_at = 0, time.monotonic()
    while running < count and time.monotonic() - grew_at < _STALLED_S:
        time.sleep(0.1 + (count - running) / 100 if running else 0.1)
        if (
            now_running := len(host.run(f"docker ps -q {_LABEL_FILTER} --filter status=running").split())
        ) > running:
            running, grew_at = now_running, time.monotonic()
    return grew_at - start_time, running


def _replace_stopped(host: LabHost, run: str) -> None:
    stopped = f"docker ps -aq {_LABEL_FILTER} --filter status=exited"
    host.run(f"for one in $({stopped}); do docker rm -f $one; {run}; done", timeout=_DEADLINE_S)


def list_addresses(host: LabHost) -> set[str]:
    template = "{{.Id}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    return set(host.run(f"docker inspect -f '{template}' $(docker ps -q {_LABEL_FILTER})").splitlines())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("containers", type=int, nargs="*", default=_SIZES, help="container counts")
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--exited", type=int, metavar="N", help="measure starts beside N exited containers")
    arguments = parser.parse_args()
    prepare_process()
    if reason := needs.unmet():
        raise SystemExit(f"not measured: {reason}")
    try:
        with Lab(engines.prepare(arguments.engine)) as lab:
            host = lab.host(1)
            host.run("docker network create plain")
            if arguments.exited:
                columns = measure_exited(host, arguments.exited)
            else:
                columns = _measure_running(host, arguments.containers)
    except (BenchError, CommandError, EngineStartError, engines.EngineUnavailableError, BoxError) as error:
        raise SystemExit(f"not measured: {error}") from error
    print(render_growth("containers", columns))


if __name__ == "__main__":
    main()
