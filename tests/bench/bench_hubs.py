"""CPU cost of traffic between a hub and a spoke on two hosts, compared with an ordinary isolated network.

    python -m tests.bench.bench_hubs

A third network has the port filter of 0.5.0, to show whether networks without hubs have become slower.
"""

from __future__ import annotations

import statistics
from contextlib import ExitStack
from functools import partial
from itertools import product
from typing import Final

from tests.bench.docker_hosts import Hosts, launch, on_new_hosts
from tests.bench.measure import Row, paired_ratio, run_benchmark
from tests.bench.path_cost import Connection, measure_costs
from tests.bench.shortcut_share import find_port
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import networks, start
from tests.lab.helpers.other_builds import DIRECTORY, install_release
from tests.lab.helpers.queries import find_pid

_NETWORKS: Final = {"hubs": "--isolate-containers", "ordinary": "", "previous": ""}
_PREVIOUS_RELEASE: Final = "cd061dc1"
#: Connections on one path differ by about as much as the filters cost, so each network has several.
_CONNECTIONS: Final = range(4)
_TARGET: Final = 1.03
_SECONDS: Final = 30


def collect(hosts: Hosts) -> list[Row]:
    launch(hosts)
    for network, options in _NETWORKS.items():
        hosts[0].run(f"weave network create {options} {network}")
    until(lambda: all(networks(host) >= _NETWORKS.keys() for host in hosts), 30, "the networks exist")
    addresses = {}
    for network in _NETWORKS:
        start(hosts[0], network, f"--network name={network},driver-opt=works.weave.hub=true")
        addresses[network] = start(hosts[1], network, f"--network {network}")
    for host in hosts:
        _use_previous_filter(host, "previous")
    with ExitStack() as stack:
        connections = {}
        for number, network in product(_CONNECTIONS, _NETWORKS):
            near, far = (str(Namespace.of(host, network).path) for host in hosts)
            connections[f"{network}{number}"] = Connection(near, far, addresses[network], stack)
        measure_costs(connections, 5)  # until all flows take the shortcut
        costs = measure_costs(connections, _SECONDS)
    return [row for measure, samples in costs.items() for row in _compare(measure, samples)]


def _use_previous_filter(host: LabHost, container: str) -> None:
    install_release(host, _PREVIOUS_RELEASE)
    port, _ = find_port(host, str(find_pid(host, container)))
    script = (
        "import socket; from weave_cli.host.devices.port_filter import add_filter;"
        f" add_filter(socket.if_nametoindex('{port}'), drops_advertisements=True)"
    )
    host.run(
        f'tc filter del dev {port} egress && cd {DIRECTORY} && python -c "{script}" && rm -r {DIRECTORY}'
    )


def _compare(measure: str, samples: dict[str, list[float]]) -> list[Row]:
    hubs, ordinary, previous = (
        [value for number in _CONNECTIONS for value in samples[f"{network}{number}"]] for network in _NETWORKS
    )
    ratio = paired_ratio(hubs, ordinary)
    return [
        Row(
            measure=f"{measure}: --isolate-containers",
            value=f"{statistics.median(hubs):.1f} us",
            compared=f"{ratio:.3f} x ordinary network",
            target=f"<= {_TARGET}",
            is_met=ratio <= _TARGET,
        ),
        Row(
            measure=f"{measure}: ordinary network",
            value=f"{statistics.median(ordinary):.1f} us",
            compared=f"{paired_ratio(ordinary, previous):.3f} x with the filter of 0.5.0",
        ),
    ]


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, collect))
