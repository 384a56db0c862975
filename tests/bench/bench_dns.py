"""weaveDNS throughput under dnsperf, compared with a loop that returns a precomputed response.

    python -m tests.bench.bench_dns [--runs 5] [--seconds 1]

Each server is a separate process on loopback, with an idle event loop in its main thread. Runs alternate, and
the result is a ratio, because other work often shares the machine.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import re
import shutil
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path

from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_benchmark, spread
from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.fakes.names import make_resolver
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.records.resolver import NameResolver
from weave_cli.router.dns.records.table import RecordTable, StoredRecord
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord

_DOMAIN = "weave.local."
_US = PeerName(0x7A0000000001)
_TARGET_RATIO = 0.7
_RUNS = 5
_SECONDS = 1
_ECHO = "precomputed responses"


def _names() -> NameResolver:
    """1000 containers with a name each, one name with 60 addresses, and a service of three replicas."""
    records = RecordTable()
    registry = NameRegistry(name=_US, domain=_DOMAIN, directory=AllPeersKnown())
    registry.channel = NullChannel()
    for number in range(1000):
        registry.add(f"name{number}.{_DOMAIN}", f"c{number}", 0x0A200000 + number, 0.0)
        endpoint = EndpointRecord("1", "shop", (0x0A200000 + number,), ("api",) if number < 3 else ())
        records.put(StoredRecord(_US, ContainerRecord(f"c{number}", f"name{number}", endpoints=(endpoint,))))
    for number in range(60):
        registry.add(f"many.{_DOMAIN}", f"m{number}", 0x0A280000 + number, 0.0)
    return make_resolver(registry, records)


def _serve_names(report: Connection) -> None:
    server = DnsServer(
        "127.0.0.1", 0, _names(), domain=_DOMAIN, is_complete=lambda: True, may_recurse=lambda client: True
    )
    server.start()
    report.send(server.port)
    asyncio.run(_idle())


def _serve_echo(report: Connection) -> None:
    """The baseline: the minimum work that a Python process needs to send a response."""
    import random

    question = bytes.fromhex("123401000001000000000000") + b"\5name0\5weave\5local\0\0\1\0\1"
    prepared = DnsResponder(
        _names(), domain=_DOMAIN, ttl=1, rng=random.Random(0), is_complete=lambda: True
    ).prepare(question, over_udp=True, find_client=Client)
    assert isinstance(prepared, PreparedResponses)
    body = next(prepared.bodies)
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(("127.0.0.1", 0))
    threading.Thread(target=_echo, args=(udp, body), daemon=True).start()
    report.send(udp.getsockname()[1])
    asyncio.run(_idle())


def _echo(udp: socket.socket, body: bytes) -> None:
    receive, send = udp.recvfrom, udp.sendto
    while True:
        packet, client = receive(512)
        send(packet[:2] + body, client)


async def _idle() -> None:
    await asyncio.Event().wait()


@contextmanager
def _process(serve: Callable[[Connection], None]) -> Iterator[int]:
    """Run a server in a separate process and yield its port."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=serve, args=(theirs,), daemon=True)
    process.start()
    try:
        yield int(ours.recv())
    finally:
        process.terminate()
        process.join()


def _measure(port: int, query_file: Path, seconds: int) -> float:
    """Return responses per second. Raises BenchError unless all responses are NOERROR."""
    command = ["dnsperf", "-s", "127.0.0.1", "-p", str(port), "-d", str(query_file), "-l", str(seconds)]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    rate = re.search(r"Queries per second:\s+([\d.]+)", text)
    codes = re.search(r"Response codes:\s+(.*)", text)
    if not rate or not codes or codes[1] != "NOERROR " + codes[1].split()[1] + " (100.00%)":
        raise BenchError(f"dnsperf reported errors:\n{text}")
    return float(rate[1])


def _measure_rates(runs: int, seconds: int) -> dict[str, list[float]]:
    """Measure responses per second for the baseline and each kind of query, in alternating runs."""
    if not shutil.which("dnsperf"):
        raise BenchError("dnsperf is not installed")
    queries = {
        "1 name": [f"name0.{_DOMAIN} A"],
        "1000 names": [f"name{number}.{_DOMAIN} A" for number in range(1000)],
        "1 name of 60 addresses": [f"many.{_DOMAIN} A"],
        "1 network-scoped name": [f"api.shop.{_DOMAIN} A"],
        "AAAA of 1 name": [f"name0.{_DOMAIN} AAAA"],
    }
    with tempfile.TemporaryDirectory() as directory, _process(_serve_echo) as echo:
        files = {name: Path(directory) / f"{number}" for number, name in enumerate(queries)}
        for name, lines in queries.items():
            files[name].write_text("\n".join(lines) + "\n")
        with _process(_serve_names) as server:
            return alternate(
                runs,
                **{_ECHO: partial(_measure, echo, files["1 name"], seconds)},
                **{name: partial(_measure, server, files[name], seconds) for name in queries},
            )


def collect(runs: int = _RUNS, seconds: int = _SECONDS) -> list[Row]:
    """Compare each kind of query with the baseline."""
    rates = _measure_rates(runs, seconds)
    echo = rates.pop(_ECHO)
    rows = []
    for name, samples in rates.items():
        ratio = paired_ratio(samples, echo)
        rows.append(
            Row(
                measure=f"weaveDNS, {name}",
                value=spread(samples, "responses/s"),
                baseline=f"{_ECHO} {spread(echo, '/s')}",
                compared=f"{ratio:.2f} x baseline",
                target=f">= {_TARGET_RATIO}",
                is_met=ratio >= _TARGET_RATIO,
            )
        )
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=_RUNS)
    parser.add_argument("--seconds", type=int, default=_SECONDS, help="length of each run of dnsperf")
    arguments = parser.parse_args()
    run_benchmark(partial(collect, arguments.runs, arguments.seconds))


if __name__ == "__main__":
    main()
