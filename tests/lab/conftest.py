"""Fixtures of the lab tier: hosts that live for the whole run and are clean again after each test.

`--engine` selects the engine. A test that runs on several uses `@every_engine` (from tests.lab.matrix) or
parametrises the `engine` fixture itself.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Generator, Iterator

import pytest

from tests.lab import engines
from tests.lab.hosts import Lab, LabHost


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add diagnostics from the hosts to a failure report, before the hosts are cleaned."""
    report = yield
    lab = getattr(item, "funcargs", {}).get("lab")
    if call.when == "call" and report.failed and isinstance(lab, Lab):
        for name, diagnostics in lab.describe().items():
            report.sections.append((f"{name} when the test failed", diagnostics))
    return report


@pytest.fixture(scope="session")
def lab_of(
    tmp_path_factory: pytest.TempPathFactory, worker_id: str, cleanup_on_sigterm: None
) -> Iterator[Callable[[str], Lab]]:
    """Return the session's lab for an engine version. All labs are closed at exit, even on SIGTERM."""
    labs: dict[str, Lab] = {}
    base = tmp_path_factory.getbasetemp()
    shared = base if worker_id == "master" else base.parent

    def find(version: str) -> Lab:
        if version not in labs:
            labs[version] = Lab(engines.prepare(version), image_cache=shared)
        return labs[version]

    try:
        yield find
    finally:
        for lab in labs.values():
            lab.close()


@pytest.fixture
def engine(request: pytest.FixtureRequest) -> str:
    """The version of Docker that this test runs on: its parameter, or that of `--engine`."""
    version = getattr(request, "param", None) or request.config.getoption("--engine")
    assert isinstance(version, str)
    return version


@pytest.fixture
def lab(engine: str, lab_of: Callable[[str], Lab]) -> Iterator[Lab]:
    """The switch and its hosts, which start on first use and are cleaned after the test."""
    engine_lab = lab_of(engine)
    engine_lab.clean()  # a no-op unless the previous cleanup was interrupted
    yield engine_lab
    for error in engine_lab.clean():
        warnings.warn(f"a host could not be cleaned and was replaced: {error}", stacklevel=1)


@pytest.fixture
def host(lab: Lab) -> LabHost:
    """One Docker host."""
    return lab.host(1)


@pytest.fixture
def two_hosts(lab: Lab) -> tuple[LabHost, LabHost]:
    """Two Docker hosts that reach each other."""
    return lab.host(1), lab.host(2)


@pytest.fixture
def three_hosts(lab: Lab) -> tuple[LabHost, LabHost, LabHost]:
    """Three Docker hosts that reach each other."""
    return lab.host(1), lab.host(2), lab.host(3)
