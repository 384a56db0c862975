"""Cost of firewall rules and connection tracking for traffic between containers on two hosts.

    python -m tests.bench.bench_firewall [--runs 5] [--seconds 1]

All hosts are namespaces. The baseline is manually configured VXLAN without rules. Differences are small and
show best on a VM of tests/machines, whose clock counts instructions.
"""

from __future__ import annotations

import statistics
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

from tests.bench.bench_sleeve import DataPath
from tests.bench.measure import Row, alternate, paired_ratio, run_stream_benchmark, spread
from tests.bench.two_hosts import manual_path, weave_path

_RUNS: Final = 5
#: The rules of Docker 20.10 on a host with its two default bridges.
_DOCKER_RULES: Final = """
*nat
:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 172.18.0.0/16 ! -o docker_gwbridge -j MASQUERADE
-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE
COMMIT
*filter
:FORWARD DROP [0:0]
:DOCKER - [0:0]
:DOCKER-USER - [0:0]
-A FORWARD -i byhand -o byhand -j ACCEPT
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
COMMIT
"""
#: The rules for Docker's embedded resolver, in containers on any network but the default bridge.
_RESOLVER_RULES: Final = """
*nat
:DOCKER_OUTPUT - [0:0]
:DOCKER_POSTROUTING - [0:0]
-A OUTPUT -d 127.0.0.11/32 -j DOCKER_OUTPUT
-A POSTROUTING -d 127.0.0.11/32 -j DOCKER_POSTROUTING
-A DOCKER_OUTPUT -d 127.0.0.11/32 -p udp -m udp --dport 53 -j DNAT --to-destination 127.0.0.11:36853
-A DOCKER_POSTROUTING -s 127.0.0.11/32 -p udp -m udp --sport 36853 -j SNAT --to-source :53
COMMIT
"""


def collect(runs: int, seconds: int) -> list[Row]:
    """Measure throughput and round-trip time of each setup."""
    manual = partial(manual_path, is_encrypted=False)
    with ExitStack() as stack:
        paths = {
            "manual": stack.enter_context(manual()),
            "manual, hosts with Docker's rules": stack.enter_context(manual(host_rules=_DOCKER_RULES)),
            "manual, containers with Docker's rules": stack.enter_context(
                manual(container_rules=_RESOLVER_RULES)
            ),
            "weave, without Docker": stack.enter_context(weave_path(overlay="vxlan")),
        }
        for path in paths.values():
            path.megabits(1, [])  # warm up neighbour tables, forwarding entries and caches
        rates = alternate(runs, **{name: partial(path.megabits, seconds, []) for name, path in paths.items()})
        round_trip_times = alternate(
            runs, **{name: partial(_round_trip, path) for name, path in paths.items()}
        )
    bridged = "on" if Path("/proc/sys/net/bridge").exists() else "off"
    return [
        Row(
            measure=f"{metric}: {name}",
            value=spread(samples[name], unit, digits),
            baseline=f"manual, br_netfilter {bridged}",
            compared=f"{paired_ratio(samples[name], samples['manual']):.3f} x baseline",
        )
        for metric, samples, unit, digits in (
            ("TCP", rates, "Mbit/s", 0),
            ("round trip", round_trip_times, "ms", 3),
        )
        for name in paths
    ]


def _round_trip(path: DataPath) -> float:
    return statistics.median(path.round_trips())


if __name__ == "__main__":
    run_stream_benchmark(collect, description=__doc__, runs=_RUNS)
