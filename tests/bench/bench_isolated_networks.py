"""TCP and round trips in an isolated network, compared with the shared network on the same hosts.

    python -m tests.bench.bench_isolated_networks [--runs 7] [--seconds 1] [--password]

Runs alternate. The overlay is VXLAN; with a password it is WireGuard if available, otherwise sleeve.
"""

from __future__ import annotations

import argparse
import statistics
from functools import partial
from typing import Final

from tests.bench.bench_overlay import alternate_pings, path_in
from tests.bench.docker_hosts import Hosts, launch, on_new_hosts
from tests.bench.measure import Row, alternate, paired_ratio, run_benchmark, spread

_RUNS: Final = 7
_SECONDS: Final = 1
_TCP_TARGET: Final = 0.97
_NETWORK: Final = "bench-isolated"


def collect(
    hosts: Hosts, runs: int = _RUNS, seconds: int = _SECONDS, *, is_encrypted: bool = False
) -> list[Row]:
    """Measure throughput and round-trip time of both networks."""
    if is_encrypted:
        for host in hosts:
            host.run("umask 077; echo a long and random one >/root/weave-password")
    launch(hosts, "--password-file=/root/weave-password" if is_encrypted else "")
    for host in hosts:
        host.run(
            f"docker network create -d weave --ipam-driver weave --subnet 10.33.1.0/24"
            f" -o works.weave.network={_NETWORK} {_NETWORK}"
        )
    isolated, shared = path_in(hosts, _NETWORK), path_in(hosts, "weave")
    for path in (isolated, shared):
        path.gigabits(1)  # warm up neighbour tables, forwarding entries and caches
    rates = alternate(
        runs, isolated=partial(isolated.gigabits, seconds), shared=partial(shared.gigabits, seconds)
    )
    medians = [statistics.median(times) for times in alternate_pings(isolated, shared)]
    tcp, trip = paired_ratio(rates["isolated"], rates["shared"]), medians[0] / medians[1]
    overlay = "sleeve" if is_encrypted else "vxlan"
    return [
        Row(
            measure=f"TCP in an isolated network, {overlay}",
            value=spread(rates["isolated"], "Gbit/s", 2),
            baseline=f"shared network {spread(rates['shared'], 'Gbit/s', 2)}",
            compared=f"{tcp:.3f} x baseline",
            target=f">= {_TCP_TARGET}",
            is_met=tcp >= _TCP_TARGET,
        ),
        Row(
            measure=f"round trip in an isolated network, {overlay}",
            value=f"{medians[0]:.3f} ms",
            baseline=f"shared network {medians[1]:.3f} ms",
            compared=f"{trip:.3f} x baseline",
        ),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=_RUNS)
    parser.add_argument("--seconds", type=int, default=_SECONDS, help="length of each iperf3 run")
    parser.add_argument("--password", action="store_true", help="encrypt the traffic")
    arguments = parser.parse_args()
    run_benchmark(
        partial(
            on_new_hosts,
            partial(collect, runs=arguments.runs, seconds=arguments.seconds, is_encrypted=arguments.password),
        )
    )


if __name__ == "__main__":
    main()
