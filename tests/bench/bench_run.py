"""Duration of `docker run` on the weave network, compared with a Docker bridge network.

    python -m tests.bench.bench_run [--engine VERSION] [--beside CONTAINERS]

On a plugin's network, unless it is `--internal`, Docker gives each container a second endpoint on
docker_gwbridge for outbound traffic. The kernel also waits 13-20 ms whenever a device changes namespace. The
second baseline is therefore a no-op plugin with pre-created devices: no plugin whose devices Docker moves can
be faster. The same plugin without devices shows the cost of the second endpoint and of Docker's plugin calls.
The last row is the time that our plugin spends on all calls for one container.

`--beside` instead times `docker run -d` on a created network after an encrypted launch, while that many
containers run there.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from tests.bench.docker_hosts import REPOSITORY, Hosts, on_new_hosts, time_on
from tests.bench.measure import (
    BenchError,
    Row,
    alternate,
    paired_difference,
    paired_ratio,
    run_benchmark,
    spread,
)
from tests.lab.harness import engines
from tests.lab.harness.hosts import LabHost

_PAIRS: Final = 10
_LIFECYCLES: Final = 20
#: Allowed overhead compared with the no-op plugin.
_ABOVE_IDLE_MS: Final = 10.0
_NETWORKS: Final = {
    "weave": "weave",
    "bridge": "bench-bridge",
    "internal": "bench-internal",
    "idle": "bench-idle",
    "bare": "bench-bare",
}
_IDLE_SUBNET: Final = "10.99.0.0/16"
_DETACHED_RUNS: Final = 25
_MAX_DETACHED_RATIO: Final = 1.1
#: Keeps the work that follows a removal out of the next start.
_SETTLE_S: Final = 1.2


def collect(hosts: Hosts) -> list[Row]:
    """Measure the overhead of running a container on the weave network."""
    host, _ = hosts
    host.run("weave launch")
    host.run("docker network create bench-bridge")
    host.run("docker network create --driver weave --ipam-driver weave --internal bench-internal")
    runs = {
        name: partial(time_on, host, f"docker run --rm --net={network} busybox true")
        for name, network in _NETWORKS.items()
    }
    with _idle_network(host, pairs=_PAIRS + 1):
        for run in runs.values():
            run()  # the first run includes one-time setup
        samples = alternate(_PAIRS, **runs)
    calls = host.run(f"cd {REPOSITORY} && {sys.executable} -m tests.bench.plugin_calls {_LIFECYCLES}")
    bridge = f"bridge network {spread(samples['bridge'], 'ms')}"
    more_ms = paired_difference(samples["weave"], samples["bridge"])
    idle_ms = paired_difference(samples["idle"], samples["bridge"])
    above_ms = paired_difference(samples["weave"], samples["idle"])
    bare_ms = paired_difference(samples["bare"], samples["bridge"])
    internal_ms = paired_difference(samples["internal"], samples["bridge"])
    return [
        Row(
            measure="docker run --rm --net=weave busybox true",
            value=spread(samples["weave"], "ms"),
            baseline=f"{bridge}, idle plugin {spread(samples['idle'], 'ms')}",
            compared=f"{more_ms:+.0f} ms, idle plugin {idle_ms:+.0f} ms",
        ),
        Row(
            measure="  overhead compared with the idle plugin",
            value=f"{above_ms:+.0f} ms",
            target=f"<= +{_ABOVE_IDLE_MS:.0f} ms",
            is_met=above_ms <= _ABOVE_IDLE_MS,
        ),
        Row(
            measure="  idle plugin without a device to move",
            value=spread(samples["bare"], "ms"),
            baseline=bridge,
            compared=f"{bare_ms:+.0f} ms",
        ),
        Row(
            measure="  on an internal network: no docker_gwbridge",
            value=spread(samples["internal"], "ms"),
            baseline=bridge,
            compared=f"{internal_ms:+.0f} ms",
        ),
        Row(
            measure="  time spent in the plugin, all six calls",
            value=spread([float(line) for line in calls.split()], "ms", 1),
        ),
    ]


def collect_detached(hosts: Hosts, *, beside: int) -> list[Row]:
    """Measure `docker run -d` on a host that already runs containers."""
    host, _ = hosts
    run = "docker run -d --init --net={} busybox sleep 1d"
    host.run("weave launch --encrypt && weave network create --subnet 10.48.0.0/22 shop", timeout=300)
    host.run("docker network create bench-bridge")
    host.run(f"seq {beside} | xargs -P4 -I@ {run.format('shop')}", timeout=1800)

    def time_start(network: str) -> float:
        time.sleep(_SETTLE_S)
        duration_ms = time_on(host, run.format(network))
        host.run("docker rm -f $(docker ps -lq)")
        return duration_ms

    networks = {"weave": "shop", "bridge": _NETWORKS["bridge"], "idle": _NETWORKS["idle"]}
    with _idle_network(host, pairs=_DETACHED_RUNS):
        runs = {name: partial(time_start, network) for name, network in networks.items()}
        samples = alternate(_DETACHED_RUNS, **runs)
    ratio = paired_ratio(samples["weave"], samples["idle"])
    return [
        Row(
            measure=f"docker run -d beside {beside} containers",
            value=spread(samples["weave"], "ms"),
            baseline=f"bridge network {spread(samples['bridge'], 'ms')}",
            compared=f"{paired_ratio(samples['weave'], samples['bridge']):.2f} x",
        ),
        Row(
            measure="  compared with the idle plugin",
            value=f"{ratio:.2f} x",
            baseline=f"idle plugin {spread(samples['idle'], 'ms')}",
            target=f"<= {_MAX_DETACHED_RATIO} x",
            is_met=ratio <= _MAX_DETACHED_RATIO,
        ),
    ]


@contextmanager
def _idle_network(host: LabHost, *, pairs: int) -> Iterator[None]:
    """Create the no-op plugin's networks, bench-idle and bench-bare. The weave bridge must exist."""
    command = f"{sys.executable} -m tests.bench.idle_plugin bench-idle {_IDLE_SUBNET} {pairs}"
    log = "/tmp/bench-idle"
    pid = host.run(f"cd {REPOSITORY} && {{ setsid {command} >{log} 2>&1 & echo $!; }}")
    try:
        wait = f"until grep -q ready {log}; do kill -0 {pid} || exit; sleep 0.1; done"
        if host.sh(f"timeout 30 bash -c '{wait}'").status != 0:
            raise BenchError(f"the idle plugin did not start: {host.run(f'cat {log}')}")
        create = f"docker network create --driver bench-idle --ipam-driver bench-idle --subnet {_IDLE_SUBNET}"
        host.run(f"{create} bench-idle")
        host.run(f"{create} --opt bare=yes bench-bare")
        yield
        host.run("docker network rm bench-idle bench-bare")
    finally:
        host.sh(f"kill {pid} && tail --pid={pid} -f /dev/null", timeout=30)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--beside", type=int, metavar="CONTAINERS")
    arguments = parser.parse_args()
    benchmark = partial(collect_detached, beside=arguments.beside) if arguments.beside else collect
    run_benchmark(partial(on_new_hosts, benchmark, engine=arguments.engine))


if __name__ == "__main__":
    main()
