"""Fixtures of the registry tests."""

from __future__ import annotations

import pytest

from tests.unit.router.dns.registry_harness import RegistryHarness, make_harness


@pytest.fixture
def harness() -> RegistryHarness:
    return make_harness()
