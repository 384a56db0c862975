"""What `weave expose --network` costs, compared with a network on the same hosts that is not exposed.

python -m tests.bench.bench_expose
"""

from __future__ import annotations

import statistics
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.bench.docker_hosts import Hosts, launch, on_new_hosts
from tests.bench.measure import Row, paired_ratio, run_benchmark
from tests.bench.path_cost import Connection, measure_costs
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import address, networks, start

#: Long enough for flows between containers to take the shortcut.
_WARM_UP_S: Final = 10.0
_SECONDS: Final = 20.0
_BASELINE: Final = "containers, hidden network"


def collect(hosts: Hosts) -> list[Row]:
    near, far = hosts
    launch(hosts)
    for name in ("hidden", "exposed"):
        near.run(f"weave network create {name}")
    until(lambda: len(networks(far)) == 2, 30, "both hosts have the networks")
    for name in ("hidden", "exposed"):
        for host in hosts:
            start(host, name, f"--net={name}")
        wait_for_ping(near, name, address(far, name))
    near.run("weave expose --network exposed")
    with ExitStack() as stack:

        def connect(client: str | None, server: str) -> Connection:
            ends = Namespace.of(near, client), Namespace.of(far, server)
            return Connection(str(ends[0].path), str(ends[1].path), address(far, server), stack)

        connections = {
            _BASELINE: connect("hidden", "hidden"),
            "containers, exposed network": connect("exposed", "exposed"),
            "host to container": connect(None, "exposed"),
        }
        measure_costs(connections, _WARM_UP_S)
        samples = measure_costs(connections, _SECONDS)
    return [
        Row(
            measure=f"{measure}: {path}",
            value=f"{statistics.median(times):.1f} us",
            baseline=f"{_BASELINE} {statistics.median(paths[_BASELINE]):.1f} us",
            compared=f"{paired_ratio(times, paths[_BASELINE]):.2f} x baseline",
        )
        for measure, paths in samples.items()
        for path, times in paths.items()
        if path != _BASELINE
    ]


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, collect))
