"""Fixtures of the kernel tier: an underlay of namespaces, and data paths and routers with cleanup."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kernel.harness.datapaths import DataPathProcess
from tests.kernel.harness.namespaces import Host, Underlay
from tests.kernel.harness.routers import Router
from tests.kernel.harness.sleeve_hosts import SleeveMesh


@pytest.fixture
def underlay(cleanup_on_sigterm: None) -> Iterator[Underlay]:
    created = Underlay()
    yield created
    created.close()


@pytest.fixture
def mesh() -> Iterator[SleeveMesh]:
    mesh = SleeveMesh()
    yield mesh
    mesh.stop()


@pytest.fixture
def launch(underlay: Underlay) -> Iterator[Callable[..., DataPathProcess]]:
    """Start a data path on a host and wait until it is ready. Stops it before the namespaces are removed."""

    def start(host: Host, **settings: float) -> DataPathProcess:
        datapath = DataPathProcess(host, 0x7A0000000000 + host.number, **settings)
        started.callback(datapath.stop)
        datapath.wait_for("ready")
        return datapath

    with ExitStack() as started:
        yield start


@pytest.fixture
def router(
    pytestconfig: pytest.Config, underlay: Underlay, tmp_path: Path
) -> Iterator[Callable[..., Router]]:
    """Create routers on hosts of the underlay, and kill them after the test."""
    created: list[Router] = []

    def make(state: Path | None = None, *, is_forked: bool = True) -> Router:
        host = underlay.host()
        is_forked = is_forked and not pytestconfig.getoption("--no-fork")
        created.append(Router(host, state or tmp_path / f"host{host.number}", is_forked=is_forked))
        return created[-1]

    yield make
    for instance in created:
        with contextlib.suppress(AssertionError):
            instance.kill()
