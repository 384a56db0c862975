"""Decides whether the tests catch a mutant."""

from __future__ import annotations

import inspect
import re
from collections.abc import Collection, Sequence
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
        """The tests that execute the mutant. Quick ones that share rare words with it come first."""
        file = self._files[mutant.path]
        tests = [
            test
            for test, result in self._baseline.items()
            if any(name == file and (line in mutant.lines or not mutant.lines) for name, line in result.lines)
        ]
        likelihood = dict.fromkeys(tests, 0.01)
        for word in _list_words(f"{mutant.path} {mutant.text}"):
            users = [test for test in tests if word in self._words[test]]
            for test in users:
                likelihood[test] += 1 / len(users)
        return sorted(tests, key=lambda test: self._baseline[test].seconds / likelihood[test])


def _list_words(text: str) -> set[str]:
    """Words are cut short, so that their inflections match."""
    return {word[:5].lower() for word in re.findall(r"[A-Za-z][a-z]{2,}", text)}
