"""Fixtures of the machines tier: a new machine and a new lab host for each test."""

from __future__ import annotations

from collections.abc import Generator, Iterator

import pytest

from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.machines.machine import Machine
from tests.machines.matrix import Row
from tests.machines.user_mode import make_machine


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach diagnostics of the machine and the host to a failure report, before they stop."""
    report = yield
    if call.when != "teardown" and report.failed:
        fixtures = getattr(item, "funcargs", {})
        for host in (fixtures.get("machine"), fixtures.get("peer"), *fixtures.get("machines", ())):
            if isinstance(host, Machine | LabHost):
                report.sections.append((f"{host.name} when the test failed", host.describe()))
    return report


@pytest.fixture
def lab(cleanup_on_sigterm: None) -> Iterator[Lab]:
    """The lab whose switch connects the machine and the peer."""
    with Lab(engines.prepare(engines.INSTALLED)) as instance:
        yield instance


@pytest.fixture(scope="module")
def module_lab(cleanup_on_sigterm: None) -> Iterator[Lab]:
    """The lab for machines that the tests of a module share."""
    with Lab(engines.prepare(engines.INSTALLED)) as instance:
        yield instance


@pytest.fixture
def peer(lab: Lab) -> LabHost:
    """host2: a lab host with the test machine's kernel and engine, and no firewall."""
    return lab.host(2)


@pytest.fixture
def machine(row: Row, lab: Lab) -> Iterator[Machine]:
    """host1: the machine of the test's parameter `row`."""
    with make_machine(row, lab) as instance:
        yield instance
