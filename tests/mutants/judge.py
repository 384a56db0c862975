"""Decides whether the tests catch a mutant."""

from __future__ import annotations

import inspect
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence, Set
from dataclasses import dataclass
from functools import partial

import pytest

from tests.mutants.forked_tests import Result, run_tests
from tests.mutants.removals import Mutant, import_module, install

_BASELINE_LIMIT_S = 300.0
#: A test has hung after this time plus a multiple of the time that it takes without a mutant.
_HANG_S = 20.0
_HANG_FACTOR = 5


class BaselineError(Exception):
    """A test fails without any mutant."""


@dataclass(frozen=True)
class Verdict:
    #: The test that caught the mutant; empty if it survived.
    test: str = ""
    has_hung: bool = False


class Judge:
    def __init__(self, tests: Sequence[pytest.Item], paths: Collection[str]) -> None:
        """Run the tests without a mutant, and record which lines of these files each executes."""
        self._files = {path: import_module(path).__file__ for path in paths}
        self._baseline: dict[pytest.Item, Result] = {}
        for test, result in run_tests(tests, lambda _: _BASELINE_LIMIT_S, traced={*self._files.values()}):
            if result.error:
                raise BaselineError(f"{test.nodeid} fails without a mutant:\n{result.error}")
            self._baseline[test] = result
        self._words = {test: _list_words(test.nodeid + inspect.getsource(test.function)) for test in tests}

    def judge(self, mutant: Mutant) -> Verdict:
        """A failure counts only if it happens again, because the first may come from overload."""
        run = partial(run_tests, limit_s=self._find_limit, prepare=partial(install, mutant))
        remaining = self._select(mutant)
        while remaining:
            *_, (test, result) = run(remaining)
            if result.has_hung or (result.error and any(again.error for _, again in run([test]))):
                return Verdict(test.nodeid, result.has_hung)
            remaining = remaining[remaining.index(test) + 1 :]
        return Verdict()

    def _find_limit(self, test: pytest.Item) -> float:
        return _HANG_S + _HANG_FACTOR * self._baseline[test].seconds

    def _select(self, mutant: Mutant) -> list[pytest.Item]:
        """The tests that execute the mutant, the likeliest first.

        Those are the tests that share rare words with it, or execute rare lines of its file.
        """
        file = self._files[mutant.path]
        words = _list_words(f"{mutant.path} {mutant.function} {mutant.text}")
        lines = {
            test: executed
            for test, result in self._baseline.items()
            if (executed := {line for name, line in result.lines if name == file})
            if not mutant.lines or not executed.isdisjoint(mutant.lines)
        }
        by_lines = _rate_rarity(lines)
        by_words = _rate_rarity({test: words & self._words[test] for test in lines})
        return sorted(lines, key=lambda test: by_words[test] + by_lines[test], reverse=True)


def _rate_rarity(traits: Mapping[pytest.Item, Set[object]]) -> dict[pytest.Item, float]:
    """Each trait has one point, which the tests that have it share. The best test is rated 1."""
    counts = Counter(trait for own in traits.values() for trait in own)
    points = {test: sum(1 / counts[trait] for trait in own) for test, own in traits.items()}
    best = max(points.values(), default=0) or 1
    return {test: value / best for test, value in points.items()}


def _list_words(text: str) -> set[str]:
    """Words are cut short, so that their inflections match."""
    return {word[:5].lower() for word in re.findall(r"[A-Za-z][a-z]{2,}", text)}
