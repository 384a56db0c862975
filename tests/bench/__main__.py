"""Run the standard benchmarks and print one table.

    python -m tests.bench

Missed targets do not affect the exit status: it is 0 unless a benchmark could not run.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from tests.bench import (
    bench_allocator,
    bench_dns,
    bench_footprint,
    bench_hubs,
    bench_launch,
    bench_proxy,
    bench_run,
    bench_sleeve,
)
from tests.bench.docker_hosts import Hosts, docker_hosts, restore, run_on_hosts
from tests.bench.measure import NOISE, BenchError, Row, prepare_process, render

_STANDALONE: Final[dict[str, Callable[[], list[Row]]]] = {
    "weaveDNS": bench_dns.collect,
    "allocator": bench_allocator.collect,
    "sleeve": bench_sleeve.collect,
}
_ON_HOSTS: Final[dict[str, Callable[[Hosts], list[Row]]]] = {
    "hubs": bench_hubs.collect,
    "docker run": bench_run.collect,
    "launch": bench_launch.collect,
    "footprint": bench_footprint.collect,
    "proxy": bench_proxy.collect,
}


def main() -> int:
    """Run each benchmark; a failure does not stop the others."""
    prepare_process()
    start_time = time.monotonic()
    rows: list[Row] = []
    errors = [_add(rows, name, collect) for name, collect in _STANDALONE.items()]
    try:
        with docker_hosts() as hosts:
            for name, collect in _ON_HOSTS.items():
                errors.append(_add(rows, name, partial(run_on_hosts, hosts, collect)))
                restore(hosts)
    except BenchError as error:
        errors.append(f"lab hosts: {error}")
    print(render(rows))
    print(NOISE)
    print(f"Took {time.monotonic() - start_time:.0f} s.")
    failed = [text for text in errors if text]
    for text in failed:
        print(f"not measured: {text}", file=sys.stderr)
    return 1 if failed else 0


def _add(rows: list[Row], name: str, collect: Callable[[], list[Row]]) -> str | None:
    """Append the rows of one benchmark. Returns an error message if it failed."""
    print(f"measuring: {name}", file=sys.stderr, flush=True)
    try:
        rows.extend(collect())
    except BenchError as error:
        return f"{name}: {error}"
    return None


if __name__ == "__main__":
    sys.exit(main())
