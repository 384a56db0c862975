"""Reports the steps of a long scenario, and checks the hosts."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic

from tests.machines.checks import find_problems
from tests.machines.machine import Machine


@contextmanager
def step(name: str) -> Iterator[None]:
    """Print how long it took."""
    started = monotonic()
    try:
        yield
    finally:
        sys.stdout.write(f"{monotonic() - started:5.0f} s  {name}\n")
        sys.stdout.flush()


def is_healthy(machine: Machine) -> bool:
    """Assert that doctor reports no problems.

    Ignores clock skew: an emulated machine's clock counts instructions and lags under load.
    """
    problems = {code: fix for code, fix in find_problems(machine).items() if code != "clocks.skew"}
    assert not problems
    return True
