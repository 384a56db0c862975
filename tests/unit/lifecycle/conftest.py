from __future__ import annotations

import pytest

from tests.unit.lifecycle.machine import Machine


@pytest.fixture
def machine(monkeypatch, tmp_path):
    return Machine(monkeypatch, tmp_path)
