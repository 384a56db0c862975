from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.unit.lifecycle.machine import Machine


@pytest.fixture
def engine() -> FakeEngine:
    return FakeEngine()


@pytest.fixture
def machine(monkeypatch, tmp_path):
    return Machine(monkeypatch, tmp_path)
