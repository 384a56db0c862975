"""Latency and throughput of Docker's API through the proxy, compared with Docker's own socket.

python -m tests.bench.bench_proxy                # BENCH_PROXY_MB=1000 for a larger image
"""

from __future__ import annotations

import os
import shlex
import statistics
import sys
from functools import partial
from typing import Final

from tests.bench.docker_hosts import REPOSITORY, Hosts, on_new_hosts, time_on
from tests.bench.measure import Row, alternate, paired_ratio, run_benchmark, spread
from tests.lab.harness.hosts import LabHost

_ROUNDS: Final = 7
_LOADS: Final = 5
_CALLS: Final = 300
_SIZE_MB: Final = int(os.environ.get("BENCH_PROXY_MB", "400"))
_MAX_MB: Final = 100
_SOCKETS: Final = {"bare": "/var/run/docker.sock", "proxy": "/var/run/weave/weave.sock"}
_IMAGE: Final = "/tmp/bench-image.tar"


def collect(hosts: Hosts) -> list[Row]:
    """Measure the proxy's overhead per call and per byte."""
    host, _ = hosts
    host.run("weave launch-proxy")
    host.run(
        f"head -c {_SIZE_MB}M /dev/urandom >/tmp/bench-layer; tar c -C /tmp bench-layer |"
        f" docker import - bench:proxy; docker save bench:proxy -o {_IMAGE}; docker rmi bench:proxy",
        timeout=300,
    )
    rows = [
        _time_per_call(host, "GET /_ping on a persistent connection", "/_ping", keep_alive=True),
        _time_per_call(
            host, "GET /containers/json on a new connection", "/containers/json", keep_alive=False
        ),
    ]
    commands = {
        f"docker load of {_SIZE_MB} MB": f"load -q -i {_IMAGE}",
        f"docker save of {_SIZE_MB} MB": "save bench:proxy",
    }
    for name, arguments in commands.items():
        measures = {
            side: partial(time_on, host, f"docker -H unix://{path} {arguments}")
            for side, path in _SOCKETS.items()
        }
        samples = alternate(_LOADS, **measures)
        ratio = paired_ratio(samples["bare"], samples["proxy"])
        rows.append(
            Row(
                measure=name,
                value=f"{_SIZE_MB * 1000 / statistics.median(samples['proxy']):.0f} MB/s",
                baseline=f"direct {_SIZE_MB * 1000 / statistics.median(samples['bare']):.0f} MB/s",
                compared=f"{ratio:.2f} x baseline",
            )
        )
    pid = host.run("docker inspect -f '{{.State.Pid}}' weaveproxy").strip()
    peak_mb = int(host.run(f"grep VmHWM /proc/{pid}/status").split()[1]) / 1000
    rows.append(
        Row(
            measure="peak memory of the proxy",
            value=f"{peak_mb:.0f} MB",
            target=f"< {_MAX_MB} MB",
            is_met=peak_mb < _MAX_MB,
        )
    )
    return rows


def _time_per_call(host: LabHost, name: str, path: str, *, keep_alive: bool) -> Row:
    def measure(socket_path: str) -> float:
        arguments = [sys.executable, "-m", "tests.bench.engine_calls", socket_path, path, str(_CALLS)]
        return float(host.run(f"cd {REPOSITORY} && {shlex.join(arguments)}{' keep' if keep_alive else ''}"))

    samples = alternate(_ROUNDS, **{side: partial(measure, path) for side, path in _SOCKETS.items()})
    return Row(
        measure=name,
        value=spread(samples["proxy"], "us"),
        baseline=f"direct {spread(samples['bare'], 'us')}",
        compared=f"{paired_ratio(samples['proxy'], samples['bare']):.2f} times",
    )


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, collect))
