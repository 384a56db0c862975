"""Lets a test declare whose fixes it follows. tests/surface/test_fixes.py reads the declarations."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

_Test = TypeVar("_Test")


def covers(*findings: str) -> Callable[[_Test], _Test]:
    """Declare that a test causes these findings, runs their printed fixes, and sees them disappear.

    Each is a literal: a code, such as "gateway.nat". Where several findings share the code, add a phrase
    from the source of this one: "dns.default: has moved to".
    """
    assert findings
    return lambda test: test


def fill_in(fix: str, address: str) -> str:
    """Complete a firewall fix that asks for the other host's address. Any other fix stays as it is."""
    return fix.partition("ADDRESS of each, run: ")[2].replace("ADDRESS", address) or fix
