"""Measures how well the fast tests check the wiring of the router and the plugin.

Removes one statement or argument at a time, in memory, and runs the related tests that execute it. The sample
is uniform over all mutants; removals.py says which those are. Fails if less than 90 % are caught.

mutmut and Cosmic Ray are not used, because neither has an operator that removes a statement.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import random
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import pytest

from tests.mutants.forked_tests import end_with_parent
from tests.mutants.judge import BaselineError, Judge, Verdict
from tests.mutants.removals import ARGUMENT, ROOT, STATEMENT, Mutant, list_mutants

#: Glob patterns below weave_cli. The tests of a file are in the folder `assembled` of its program.
_WIRING = (
    "plugin/wiring.py",
    "router/assembly.py",
    "router/*/subsystem.py",
)
#: In these files, only the constructors are wiring.
_CONSTRUCTORS = (
    "router/datapath/mac_withdrawal.py",
    "router/echo/responder.py",
    "router/peers/inquiries.py",
    "router/peers/name_guard.py",
)
_MIN_PERCENT = 90
#: The judge limits the time of a test, and nothing may be written to the working tree.
_PYTEST_OPTIONS = ("-qq", "-s", "--tb=native", "--timeout=0", "-p", "no:cacheprovider", "-m", "not night")

#: Global, because the workers inherit it: collected tests cannot be pickled.
_judge: Judge


class _Session:
    """A pytest plugin that judges mutants instead of running the collected tests."""

    def __init__(self, mutants: Sequence[Mutant], options: argparse.Namespace) -> None:
        self._mutants = mutants
        self._options = options
        self.verdicts: dict[Mutant, Verdict] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        global _judge
        if session.testsfailed:
            raise session.Interrupted("the tests cannot be collected")
        try:
            _judge = Judge(session.items, {mutant.path for mutant in self._mutants})
        except BaselineError as error:
            pytest.exit(str(error))
        with ProcessPoolExecutor(
            self._options.jobs, multiprocessing.get_context("fork"), end_with_parent
        ) as pool:
            for mutant, verdict in zip(self._mutants, pool.map(_judge_mutant, self._mutants), strict=True):
                self.verdicts[mutant] = verdict
                if not verdict.test:
                    _show(f"survived {mutant}")
                elif verdict.has_hung or self._options.verbose:
                    _show(f"{'hung' if verdict.has_hung else 'caught':8} {mutant} ({verdict.test})")
        return True


def main() -> int:
    options = _parse_options()
    population = [mutant for path in options.files for mutant in _list_wiring_mutants(path)]
    sample = random.Random(options.seed).sample(population, min(options.count, len(population)))
    sample.sort(key=population.index)
    _show(f"{len(sample)} of {len(population)} mutants, seed {options.seed}")
    os.chdir(ROOT)
    sys.dont_write_bytecode = True
    session = _Session(sample, options)
    if status := pytest.main(
        [*_PYTEST_OPTIONS, *{_find_tests(mutant): None for mutant in sample}], [session]
    ):
        return status
    return 0 if _show_score(session.verdicts) >= _MIN_PERCENT else 1


def _parse_options() -> argparse.Namespace:
    wiring = _find_files(*_WIRING, *_CONSTRUCTORS)
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="seed of the sample (default: 1)")
    parser.add_argument("--count", type=int, default=100, help="size of the sample (default: 100)")
    jobs = 2 * len(os.sched_getaffinity(0))
    parser.add_argument("--jobs", type=int, default=jobs, help="mutants at a time (default: two per CPU)")
    parser.add_argument("--verbose", action="store_true", help="also list the caught mutants")
    parser.add_argument("files", nargs="*", metavar="FILE", help="default: all wiring")
    options = parser.parse_args()
    options.files = [os.path.relpath(Path(file).resolve(), ROOT) for file in options.files] or wiring
    if not set(options.files) <= set(wiring):
        parser.error(f"FILE must be one of {', '.join(wiring)}")
    if min(options.count, options.jobs) < 1:
        parser.error("--count and --jobs must be positive")
    return options


def _list_wiring_mutants(path: str) -> list[Mutant]:
    is_whole = path in _find_files(*_WIRING)
    return [mutant for mutant in list_mutants(path) if is_whole or mutant.function == "__init__"]


def _find_files(*patterns: str) -> list[str]:
    """Exits if a pattern matches nothing, so that a moved file does not silently leave the sample."""
    paths = set()
    for pattern in patterns:
        if not (matches := set(ROOT.glob(f"weave_cli/{pattern}"))):
            sys.exit(f"no wiring matches weave_cli/{pattern}")
        paths |= matches
    return sorted(str(path.relative_to(ROOT)) for path in paths)


def _find_tests(mutant: Mutant) -> str:
    return f"tests/unit/{Path(mutant.path).parts[1]}/assembled"


def _judge_mutant(mutant: Mutant) -> Verdict:
    return _judge.judge(mutant)


def _show_score(verdicts: dict[Mutant, Verdict]) -> float:
    """Return the percentage of caught mutants."""
    caught = [mutant for mutant, verdict in verdicts.items() if verdict.test]
    for kind in (STATEMENT, ARGUMENT):
        count, total = (sum(mutant.kind == kind for mutant in mutants) for mutants in (caught, verdicts))
        _show(f"{kind}s: {count} of {total} caught")
    percent = 100 * len(caught) / len(verdicts)
    hangs = sum(verdict.has_hung for verdict in verdicts.values())
    _show(f"score: {len(caught)} of {len(verdicts)} caught ({percent:.1f} %), {hangs} of them by a hang")
    return percent


def _show(line: str) -> None:
    print(line, flush=True)  # noqa: T201


if __name__ == "__main__":
    sys.exit(main())
