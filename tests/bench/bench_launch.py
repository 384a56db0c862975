"""Time for `weave launch` to finish, and for a second host to connect.

    python -m tests.bench.bench_launch

The image already exists, as on every launch but the first.
"""

from __future__ import annotations

import statistics
import sys
import time
from datetime import datetime
from functools import partial
from typing import Final

from tests.bench.docker_hosts import Hosts, Watch, on_new_hosts, time_on
from tests.bench.measure import Row, alternate, run_benchmark, spread
from tests.lab.harness.hosts import LabHost

_RUNS: Final = 5
_LAUNCH_TARGET_S: Final = 3.0
_CONNECT_TARGET_S: Final = 1.0
_START_TARGET_S: Final = 0.5


def collect(hosts: Hosts) -> list[Row]:
    """Time the launch on a first and a second host, and the start of the router container."""
    one, other = hosts
    first: list[float] = []
    second: list[float] = []
    connected: list[float] = []

    def launch_both() -> float:
        for host in hosts:
            host.run("weave setup", timeout=120)  # the image is stale if the source has changed
        watches = [Watch(host, "/status/connections", " established ") for host in hosts]
        first.append(time_on(one, "weave launch") / 1000)
        second.append(time_on(other, f"weave launch {one.ip}") / 1000)
        returned = time.time()
        for host in hosts:
            host.run("weave status >/dev/null")  # must be ready once launch returns
        connected.append(max(0.0, max(watch.wait() for watch in watches) - returned))
        for host in hosts:
            host.run("weave reset --force")
        return first[-1]

    samples = alternate(
        _RUNS,
        launch=launch_both,
        python=lambda: time_on(one, f"{sys.executable} -c pass") / 1000,
        container=lambda: time_on(one, "docker run --rm --net=host busybox true") / 1000,
    )
    baseline = f"docker run busybox {spread(samples['container'], 's', 2)}"
    return [
        _row("weave launch, image present", first, _LAUNCH_TARGET_S, baseline),
        _row("weave launch HOST1, on a second host", second, _LAUNCH_TARGET_S, baseline),
        _row("second host connected after its launch", connected, _CONNECT_TARGET_S, ""),
        _row(
            "router container start until the API responds",
            _container_starts(one),
            _START_TARGET_S,
            f"python -c pass {spread(samples['python'], 's', 3)}",
        ),
    ]


def _row(measure: str, seconds: list[float], target_s: float, baseline: str) -> Row:
    return Row(
        measure=measure,
        value=spread(seconds, "s", 2),
        baseline=baseline,
        target=f"<= {target_s:g} s",
        is_met=statistics.median(seconds) <= target_s,
    )


def _container_starts(host: LabHost) -> list[float]:
    """Return the seconds from the router container's start time to the API's first response."""
    host.run("weave launch-router")
    seconds = []
    for _ in range(_RUNS):
        host.run("docker stop weave")
        watch = Watch(host, "/status", "HTTP/1.")
        host.run("docker start weave")
        answered = watch.wait()
        started = host.run("docker inspect --format '{{.State.StartedAt}}' weave")
        # Docker counts nanoseconds, datetime microseconds.
        start_time = datetime.fromisoformat(started[:26].rstrip("Z") + "+00:00").timestamp()
        seconds.append(answered - start_time)
    return seconds


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, collect))
