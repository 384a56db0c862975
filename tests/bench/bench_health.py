"""Time from a replica's failure or recovery until weaveDNS on all three hosts reflects it.

    python -m tests.bench.bench_health

Times start at the timestamp of Docker's event, or when the host's link is cut, and end when the last host
gives the new answer. The hosts are queried every 10 ms.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

import dns.message

from tests.bench.measure import BenchError, Row, run_benchmark, spread
from tests.lab import needs
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import launch_joined, networks, start, wait_for_connections

_QUERY: Final = dns.message.make_query("api.shop.weave.local.", "A").to_wire()
_REPLICA: Final = (
    "--net=shop --network-alias=api --health-cmd='test ! -e /sick' --health-interval=1s --health-retries=1"
)
#: Docker's event, the command that causes it, and the number of replicas that remain in the answer.
_CHANGES: Final = (
    ("health_status: unhealthy", "docker exec checked touch /sick", 3),
    ("health_status: healthy", "docker exec checked rm /sick", 4),
    ("pause", "docker pause api3", 3),
    ("unpause", "docker unpause api3", 4),
)
_RUNS: Final = 5
_POLL_S: Final = 0.01
_TIMEOUT_S: Final = 60.0


def collect() -> list[Row]:
    if reason := needs.unmet():
        raise BenchError(reason)
    with Lab(engines.prepare(engines.INSTALLED)) as lab:
        hosts = lab.hosts(3)
        launch_joined(hosts)
        hosts[0].run("weave network create shop")
        until(lambda: all("shop" in networks(host) for host in hosts), 30, "all hosts have the network")
        for host in hosts:
            start(host, f"api{host.number}", "--net=shop --network-alias=api")
        start(hosts[2], "checked", _REPLICA)
        samples: dict[str, list[float]] = {}
        for _ in range(_RUNS):
            _watch(hosts, 4, lambda: None)
            for event, command, count in _CHANGES:
                samples.setdefault(event, []).append(_time_event(hosts, event, command, count))
        losses = [_time_power_loss(lab, hosts) for _ in range(_RUNS)]
    return [
        *(_make_row(*sample, limit_s=1) for sample in samples.items()),
        _make_row("power loss", losses, 3),
    ]


def _make_row(cause: str, times_s: list[float], limit_s: float) -> Row:
    return Row(
        measure=f"{cause}, until all hosts' answers change",
        value=spread([time_s * 1000 for time_s in times_s], "ms"),
        target=f"<= {limit_s} s",
        is_met=max(times_s) <= limit_s,
    )


def _time_event(hosts: Sequence[LabHost], event: str, command: str, count: int) -> float:
    began = time.time()
    changed_at = _watch(hosts, count, partial(hosts[2].run, command))
    lines = hosts[2].run(
        f"docker events --since {began} --until {time.time()} --format '{{{{.TimeNano}}}} {{{{.Action}}}}'"
    )
    (event_ns,) = (line.split()[0] for line in lines.splitlines() if line.partition(" ")[2] == event)
    return changed_at - int(event_ns) / 1e9


def _time_power_loss(lab: Lab, hosts: Sequence[LabHost]) -> float:
    """To the other hosts, a cut link looks the same, and it is quicker to undo."""
    *others, lost = hosts
    began = time.time()
    changed_at = _watch(others, 2, partial(lab.cut, lost))
    lab.heal(lost)
    wait_for_connections(lost, len(others), timeout=_TIMEOUT_S)
    _watch(hosts, 4, lambda: None)
    return changed_at - began


def _watch(hosts: Sequence[LabHost], count: int, cause: Callable[[], object]) -> float:
    """Run `cause`, and return the Unix time at which the last host answered with this many addresses."""
    with ThreadPoolExecutor(len(hosts)) as workers:
        times = [workers.submit(_wait_for_count, host, count) for host in hosts]
        cause()
        return max(future.result() for future in times)


def _wait_for_count(host: LabHost, count: int) -> float:
    deadline = time.time() + _TIMEOUT_S
    with Namespace.of(host).socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(_TIMEOUT_S)
        while time.time() < deadline:
            client.sendto(_QUERY, ("172.17.0.1", 53))
            if int.from_bytes(client.recv(512)[6:8]) == count:  # the header's number of answers
                return time.time()
            time.sleep(_POLL_S)
    raise BenchError(f"{host.name} does not answer with {count} addresses")


if __name__ == "__main__":
    run_benchmark(collect)
