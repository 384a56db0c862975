"""Sends requests to the shop while a test changes it."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final, NamedTuple

from tests.lab.compose.shop import show
from tests.lab.harness.hosts import LabHost

REQUEST: Final = "curl -sS --fail-with-body -m 60 http://127.0.0.1:8080/"


class Sample(NamedTuple):
    began: float
    seconds: float
    is_ok: bool
    output: str


@contextmanager
def repeating(host: LabHost, command: str) -> Iterator[list[Sample]]:
    """Run a command again and again in the background."""
    samples: list[Sample] = []
    done = threading.Event()

    def repeat() -> None:
        while not done.wait(0.05):
            began, result = time.time(), host.sh(command, timeout=90)
            samples.append(
                Sample(began, time.time() - began, not result.status, result.stdout + result.stderr)
            )

    with ThreadPoolExecutor() as pool:
        future = pool.submit(repeat)
        try:
            yield samples
        finally:
            done.set()
        future.result()


@contextmanager
def losing_no_request(host: LabHost, event: str) -> Iterator[None]:
    with repeating(host, REQUEST) as samples:
        yield
    degraded = [sample.output.strip() for sample in samples if "unreachable" in sample.output]
    slowest = max(sample.seconds for sample in samples)
    show(f"{event}: {len(samples)} requests, slowest {slowest:.1f} s, without a backend: {degraded}")
    lost = [sample for sample in samples if not (sample.is_ok and "replica=" in sample.output)]
    assert not lost, lost
