"""The CPU time that benchmarks read for a process."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor

from tests.bench.measure import process_cpu_s


def test_includes_threads_that_have_ended() -> None:
    def work() -> None:
        while time.thread_time() < 0.05:
            pass

    before_s = process_cpu_s(os.getpid())
    with ThreadPoolExecutor(1) as threads:
        threads.submit(work)
    assert process_cpu_s(os.getpid()) - before_s >= 0.05
