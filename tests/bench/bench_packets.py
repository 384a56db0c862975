"""CPU cost of packets with this code, as a multiple of an earlier release's in the same run.

    python -m tests.bench.bench_packets [COMMIT] [--engine 28.5] [--br-netfilter]

Each build has two hosts without a password, and so uses VXLAN. The paths lead to a container on the other
host, over the network `weave` and over a created one, and through docker_gwbridge to that host itself.
path_cost.py describes the measurement.
"""

from __future__ import annotations

import argparse
import statistics
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

from tests.bench.container_paths import Path, path_in, wait_for_weave_rules
from tests.bench.docker_hosts import Hosts
from tests.bench.measure import Row, run_benchmark
from tests.bench.path_cost import measure_costs
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.lab.helpers.checks import until
from tests.lab.helpers.other_builds import OTHER, install_release
from tests.releases import RELEASES
from weave_cli.router.datapath.shortcut.flows import LIFETIME_S


def collect(release: str, engine: str, *, is_filtered: bool) -> list[Row]:
    with Lab(engines.prepare(engine)) as lab, ExitStack() as stack:
        new, old = (lab.host(1), lab.host(2)), (lab.host(3), lab.host(4))
        for host in old:
            install_release(host, release)
        for host in (*new, *old):
            host.set_bridge_filter(is_filtered)
        paths = {"new": _make_paths(new, "weave"), "old": _make_paths(old, OTHER)}
        connections = {
            f"{build} {name}": path.connect(stack) for build in paths for name, path in paths[build].items()
        }
        costs = measure_costs(connections, LIFETIME_S + 20)
    return [
        row for measure, samples in costs.items() for row in _compare(measure, list(paths["new"]), samples)
    ]


def _make_paths(hosts: Hosts, weave: str) -> dict[str, Path]:
    one, other = hosts
    one.run(f"{weave} launch && {weave} network create shop", timeout=300)
    other.run(f"{weave} launch {one.ip} && {weave} network wait shop", timeout=300)
    paths = {network: path_in(hosts, network) for network in ("weave", "shop")}
    for host in hosts:
        wait_for_weave_rules(host)
    until(lambda: "vxlan" in one.run(f"{weave} status connections"), 60, "the hosts use VXLAN")
    return paths | {"docker_gwbridge": Path(hosts, (paths["weave"].pids[0], "1"), other.ip)}


def _compare(measure: str, paths: list[str], samples: dict[str, list[float]]) -> Iterator[Row]:
    for path in paths:
        new, old = (statistics.fmean(samples[f"{build} {path}"]) for build in ("new", "old"))
        yield Row(
            measure=f"{measure}: {path}",
            value=f"{new:.1f} us",
            baseline=f"{old:.1f} us",
            compared=f"{new / old:.2f}",
        )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("commit", nargs="?", default=RELEASES[-1])
    parser.add_argument("--engine", default=engines.DEFAULT, help="the version of Docker")
    parser.add_argument("--br-netfilter", action="store_true", help="filter bridges")
    arguments = parser.parse_args()
    run_benchmark(partial(collect, arguments.commit, arguments.engine, is_filtered=arguments.br_netfilter))
