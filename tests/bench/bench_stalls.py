"""Failed requests through a real Traefik when the link to the only replica stalls, with both kinds of route.

    python -m tests.bench.bench_stalls [--outage SECONDS]

The replica is behind NAT, at an emulated round trip of 80 ms. The baseline is a static route to the same
container, which gets its requests at the same moments.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import Final

from tests.bench.measure import BenchError, Row, run_benchmark
from tests.lab import needs
from tests.lab.discovery.two_routes import Response, deploy, play
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.home_link import HomeLink
from weave_cli.router.wire.connection import READ_TIMEOUT_S

#: Lets TCP's backoff from one event end before the next.
_REST_S: Final = 10.0


def collect(outage_s: int) -> list[Row]:
    if reason := needs.unmet():
        raise BenchError(reason)
    with Lab(engines.prepare(engines.INSTALLED)) as lab:
        server, home = lab.hosts(2)
        with HomeLink(lab.switch).between(server, home) as link:
            deploy(server, home)
            events: dict[str, Callable[[], None]] = {
                **{f"stall of {seconds} s": partial(link.stall, seconds) for seconds in (3, 5, 8, 10, 25)},
                "20 % loss for 30 s": partial(link.lose, 0.2, 30),
                "new public address": partial(_change_address, link),
                f"outage of {outage_s} s": partial(link.stall, outage_s),
            }
            return [_measure(server, title, event) for title, event in events.items()]


def _change_address(link: HomeLink) -> None:
    """Keep measuring until the old connection would have timed out, because UDP may recover before TCP."""
    link.change_address()
    time.sleep(READ_TIMEOUT_S)


def _measure(server: LabHost, title: str, event: Callable[[], None]) -> Row:
    time.sleep(_REST_S)
    began = time.monotonic()
    outcome = play(server, event)
    ours, static = map(_count_failures, outcome)
    return Row(
        measure=title,
        value=_describe(outcome.discovered, began),
        baseline=_describe(outcome.static, began),
        compared=f"{ours / static:.2f}" if static else f"{ours:+}",
        target="no more failures",
        is_met=ours <= static,
    )


def _count_failures(responses: Sequence[Response]) -> int:
    return sum(response.status != 200 for response in responses)


def _describe(responses: Sequence[Response], began: float) -> str:
    successes = sorted(response.received_at for response in responses if response.status == 200)
    pause_s = max(later - earlier for earlier, later in pairwise([began, *successes]))
    return f"{_count_failures(responses)} of {len(responses)} failed, longest pause {pause_s:.1f} s"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--outage", type=int, default=300, help="seconds of the long outage")
    run_benchmark(partial(collect, parser.parse_args().outage))
