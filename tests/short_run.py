"""What `make test` leaves out to answer in minutes. `make test FULL=1`, which CI runs, leaves out nothing.

A short run has fewer seeds, examples, interruption points and real-host scenarios, but every subject.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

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


def _is_left_out(item: pytest.Function) -> bool:
    return any(map(item.get_closest_marker, ("full", "night")))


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
