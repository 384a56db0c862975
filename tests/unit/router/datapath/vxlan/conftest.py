"""Fixtures for the VXLAN tests."""

from __future__ import annotations

import pytest

from tests.unit.router.datapath.vxlan.pairs import Pair


@pytest.fixture
def pair() -> Pair:
    return Pair()
