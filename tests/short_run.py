"""What `make test`, `make machines` and `make night` leave out to finish sooner. `FULL=1` runs everything.

A short run has fewer seeds, examples, interruption points and real-host scenarios, but every subject.
A night has a quarter of the simulations' seeds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final
from zlib import crc32

import pytest
from hypothesis import settings

#: A short run interrupts a command at one in this many of the usual points.
THINNING: Final = 8
_MAX_EXAMPLES: Final = 15
_SEED_ARGUMENTS: Final = ("seed", "sim_seed")


def shorten(items: Sequence[pytest.Function]) -> list[pytest.Function]:
    """Return the tests of a short run, and limit their examples."""
    seen = set()
    kept = []
    for item in items:
        case = _identify_without_seed(item)
        if case not in seen and not _is_left_out(item):
            seen.add(case)
            kept.append(item)
            _limit_examples(item.function)
    return kept


def mark_others_full(rows: Sequence[Any], chosen: Any) -> list[Any]:
    """Return the parameters of a test that a short run has only for `chosen`. A tuple holds several."""
    assert chosen in rows, f"{chosen} is not one of the rows"
    return [
        pytest.param(
            *(row if isinstance(row, tuple) else (row,)), marks=() if row == chosen else pytest.mark.full
        )
        for row in rows
    ]


def take_quarter(items: Sequence[pytest.Function], night: int) -> list[pytest.Function]:
    """Return the tests without a seed, and a quarter of the others. Four nights in a row run every test."""
    # Some simulations choose their kind of scenario by the seed's remainder, so a checksum selects.
    return [item for item in items if not _has_seed(item) or crc32(item.name.encode()) % 4 == night % 4]


def _has_seed(item: pytest.Function) -> bool:
    return any(name in item.fixturenames for name in _SEED_ARGUMENTS)


def _is_left_out(item: pytest.Function) -> bool:
    # Among the machines' tests, `night` only keeps a test out of CI.
    marks = ("full",) if item.get_closest_marker("machines") else ("full", "night")
    return any(map(item.get_closest_marker, marks))


def _identify_without_seed(item: pytest.Function) -> str:
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    others = {name: value for name, value in parameters.items() if name not in _SEED_ARGUMENTS}
    return item.nodeid if len(others) == len(parameters) else f"{item.path} {item.originalname} {others}"


def _limit_examples(function: Any) -> None:
    # A profile would not do: a test's own settings override it.
    if hasattr(function, "hypothesis"):
        own = function._hypothesis_internal_use_settings
        limit = min(own.max_examples, _MAX_EXAMPLES)
        function._hypothesis_internal_use_settings = settings(own, max_examples=limit)
