"""Fixtures of the machines tier: a new machine and a new lab host for each test."""

from __future__ import annotations

import signal
from collections.abc import Generator, Iterator
from types import FrameType

import pytest

from tests.lab import engines
from tests.lab.hosts import Lab, LabHost
from tests.machines.machine import Machine
from tests.machines.matrix import Row
from tests.machines.user_mode import make_machine


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach diagnostics of the machine and the host to a failure report, before they stop."""
    report = yield
    if call.when == "call" and report.failed:
        for name in ("machine", "peer"):
            host = getattr(item, "funcargs", {}).get(name)
            if isinstance(host, Machine | LabHost):
                report.sections.append((f"{host.name} when the test failed", host.describe()))
    return report


@pytest.fixture
def lab() -> Iterator[Lab]:
    """The lab whose switch connects the machine and the peer."""

    def terminated(number: int, frame: FrameType | None) -> None:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGTERM, terminated)
    try:
        with Lab(engines.prepare(engines.DEFAULT)) as instance:
            yield instance
    finally:
        signal.signal(signal.SIGTERM, before)


@pytest.fixture
def peer(lab: Lab) -> LabHost:
    """host2: a lab host with the test machine's kernel and engine, and no firewall."""
    return lab.host(2)


@pytest.fixture
def machine(row: Row, lab: Lab) -> Iterator[Machine]:
    """host1: the machine of the test's parameter `row`."""
    with make_machine(row, lab) as instance:
        yield instance
