"""IPv6 beside IPv4: TCP, round trips, `docker run` and DNS, on two pairs of hosts that take turns.

    python -m tests.bench.bench_ipv6 [--runs 11] [--seconds 1]

One pair has IPv4 only. The other one has no IPv4 between its hosts, and was launched with `--ipv6`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from tests.bench.bench_overlay import alternate_pings, path_in
from tests.bench.docker_hosts import Hosts, time_on
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_streams, spread
from tests.lab import engines, needs
from tests.lab.hosts import Lab, LabHost
from tests.lab.shell import CommandFailed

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


def take(runs: int, seconds: int) -> list[Row]:
    if reason := needs.unmet():
        raise BenchError(reason)
    try:
        with Lab(engines.prepare(engines.DEFAULT)) as lab:
            hosts = lab.hosts(4)
            old, new = (hosts[0], hosts[1]), (hosts[2], hosts[3])
            for host in new:
                lab.set_families(host, 6)
            for pair, words, first in ((old, "", old[0].ip), (new, "--ipv6", lab.switch.address6(3))):
                pair[0].run(f"weave launch {words}", timeout=120)
                pair[1].run(f"weave launch --wait {words} {first}", timeout=120)
            return list(_measure(old, new, runs, seconds))
    except (CommandFailed, engines.EngineMissing) as error:
        raise BenchError(str(error)) from error


def _measure(old: Hosts, new: Hosts, runs: int, seconds: int) -> Iterator[Row]:
    def compare(name: str, unit: str, ipv6: Callable[[], float], ipv4: Callable[[], float]) -> Row:
        ipv6(), ipv4()  # neighbours, forwarding entries and caches
        found = alternate(runs, ipv6=ipv6, ipv4=ipv4)
        return _make_row(name, unit, found["ipv6"], found["ipv4"])

    baseline, outside = path_in(old, "weave"), path_in(new, "weave")
    both = replace(outside, target=new[1].run("weave ps bench-weave").split()[-1].partition("/")[0])
    for name, path in (("between hosts", outside), ("between hosts and containers", both)):
        rates = (partial(one.gigabits, seconds) for one in (path, baseline))
        yield compare(f"TCP, IPv6 {name}", "Gbit/s", *rates)
        yield _make_row(f"round trip, IPv6 {name}", "ms", *alternate_pings(path, baseline))
    starts = (partial(time_on, pair[0], "docker run --rm --net=weave busybox true") for pair in (new, old))
    yield compare("docker run --rm ... true", "ms", *starts)
    yield compare(
        "the same on Docker's bridges", "ms", *(_bridge_start(new[0], ipv6=one) for one in (True, False))
    )
    yield compare("DNS, AAAA", "/s", partial(_query, new[0], "AAAA"), partial(_query, old[0], "A"))


def _bridge_start(host: LabHost, *, ipv6: bool) -> Callable[[], float]:
    """What Docker itself takes for IPv6, without weave."""
    name, options = ("plain6", "--ipv6 --subnet fd00:6::/64") if ipv6 else ("plain", "")
    host.run(f"docker network create {options} {name}")
    return partial(time_on, host, f"docker run --rm --net={name} busybox true")


def _query(host: LabHost, kind: str) -> float:
    """Answers per second."""
    return float(host.run("python -", stdin=_QUERIES.format(kind=kind)))


def _make_row(name: str, unit: str, ipv6: list[float], ipv4: list[float]) -> Row:
    digits = 0 if min(ipv4) > 100 else 3
    return Row(
        measure=name,
        value=spread(ipv6, unit, digits),
        baseline=f"IPv4 {spread(ipv4, unit, digits)}",
        compared=f"{paired_ratio(ipv6, ipv4):.3f} of it",
    )


if __name__ == "__main__":
    run_streams(take, description=__doc__, runs=_RUNS)
