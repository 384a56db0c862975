"""Parametrizations shared by the interop tests."""

from __future__ import annotations

import pytest

PAIRS = pytest.mark.parametrize(("dialled", "dialler"), [("go", "our"), ("our", "go")])
PASSWORDS = pytest.mark.parametrize("password", ["", "correct horse"], ids=["plain", "password"])
