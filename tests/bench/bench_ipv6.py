"""IPv6 compared with IPv4: TCP, round trips, `docker run` and DNS, alternating between two host pairs.

    python -m tests.bench.bench_ipv6 [--runs 11] [--seconds 1]

One pair has IPv4 only. The other has no IPv4 between its hosts and is launched with `--ipv6`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from tests.bench.container_paths import alternate_pings, path_in
from tests.bench.docker_hosts import Hosts, time_on
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_stream_benchmark, spread
from tests.lab import needs
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import CommandError

_RUNS: Final = 11
_QUERIES: Final = """
import socket, time, dns.message
query = dns.message.make_query("bench-weave.weave.local", "{kind}").to_wire()
client = socket.socket(type=socket.SOCK_DGRAM)
client.connect(("172.17.0.1", 53))
begun = time.perf_counter()
for _ in range(5000):
    client.send(query)
    assert client.recv(512)[7] == 2, "a record for the container of each host"
print(5000 / (time.perf_counter() - begun))
"""


def collect(runs: int, seconds: int) -> list[Row]:
    if reason := needs.unmet():
        raise BenchError(reason)
    try:
        with Lab(engines.prepare(engines.INSTALLED)) as lab:
            hosts = lab.hosts(4)
            ipv4_hosts, ipv6_hosts = (hosts[0], hosts[1]), (hosts[2], hosts[3])
            for host in ipv6_hosts:
                lab.set_families(host, 6)
            for pair, options, first in (
                (ipv4_hosts, "", ipv4_hosts[0].ip),
                (ipv6_hosts, "--ipv6", lab.switch.address6(3)),
            ):
                pair[0].run(f"weave launch {options}", timeout=120)
                pair[1].run(f"weave launch --wait {options} {first}", timeout=120)
            return list(_measure(ipv4_hosts, ipv6_hosts, runs, seconds))
    except (CommandError, engines.EngineUnavailableError) as error:
        raise BenchError(str(error)) from error


def _measure(ipv4_hosts: Hosts, ipv6_hosts: Hosts, runs: int, seconds: int) -> Iterator[Row]:
    def compare(name: str, unit: str, ipv6: Callable[[], float], ipv4: Callable[[], float]) -> Row:
        ipv6(), ipv4()  # warm up neighbour tables, forwarding entries and caches
        samples = alternate(runs, ipv6=ipv6, ipv4=ipv4)
        return _make_row(name, unit, samples["ipv6"], samples["ipv4"])

    baseline, outside = path_in(ipv4_hosts, "weave"), path_in(ipv6_hosts, "weave")
    both = replace(outside, target=ipv6_hosts[1].run("weave ps bench-weave").split()[-1].partition("/")[0])
    for name, path in (("between hosts", outside), ("between hosts and containers", both)):
        rates = (partial(route.gigabits, seconds) for route in (path, baseline))
        yield compare(f"TCP, IPv6 {name}", "Gbit/s", *rates)
        yield _make_row(f"round trip, IPv6 {name}", "ms", *alternate_pings(path, baseline))
    starts = (
        partial(time_on, pair[0], "docker run --rm --net=weave busybox true")
        for pair in (ipv6_hosts, ipv4_hosts)
    )
    yield compare("docker run --rm ... true", "ms", *starts)
    yield compare(
        "docker run on a Docker bridge",
        "ms",
        *(_bridge_start(ipv6_hosts[0], ipv6=enabled) for enabled in (True, False)),
    )
    yield compare(
        "DNS, AAAA", "/s", partial(_query, ipv6_hosts[0], "AAAA"), partial(_query, ipv4_hosts[0], "A")
    )


def _bridge_start(host: LabHost, *, ipv6: bool) -> Callable[[], float]:
    """Return a function that times `docker run` on a Docker bridge network, without weave."""
    name, options = ("plain6", "--ipv6 --subnet fd00:6::/64") if ipv6 else ("plain", "")
    host.run(f"docker network create {options} {name}")
    return partial(time_on, host, f"docker run --rm --net={name} busybox true")


def _query(host: LabHost, kind: str) -> float:
    """Return responses per second."""
    return float(host.run("python -", stdin=_QUERIES.format(kind=kind)))


def _make_row(name: str, unit: str, ipv6: list[float], ipv4: list[float]) -> Row:
    digits = 0 if min(ipv4) > 100 else 3
    return Row(
        measure=name,
        value=spread(ipv6, unit, digits),
        baseline=f"IPv4 {spread(ipv4, unit, digits)}",
        compared=f"{paired_ratio(ipv6, ipv4):.3f} x baseline",
    )


if __name__ == "__main__":
    run_stream_benchmark(collect, description=__doc__, runs=_RUNS)
