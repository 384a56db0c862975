"""Each test has a lab of its own, because what it installs cannot be cleaned away."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.packaging.hosts import REPOSITORY


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    with Lab(engines.prepare(request.config.getoption("--engine"))) as new_lab:
        yield new_lab


@pytest.fixture
def package() -> Path:
    packages = list(REPOSITORY.glob("dist/weave-cli_*.deb"))
    assert len(packages) == 1, "dist/ must hold one package: run `make deb`"
    return packages[0]
