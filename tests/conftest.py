"""Test tiers. A test's directory sets its tier.

Without paths or `-m`, pytest runs the tests of `make test` that this machine can run. A tier that is selected
explicitly fails with the reason if a prerequisite is missing.
"""

from __future__ import annotations

import asyncio
import gc
import inspect
import os
import resource
import shutil
import signal
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

import pytest
from hypothesis import HealthCheck, settings

from tests.isolation import isolate_run
from tests.lab import needs
from tests.lab.harness.engines import DEFAULT, INSTALLED, VERSIONS
from tests.short_run import THINNING, shorten, take_quarter
from tests.sweeper import sweeping

_HERE: Final = Path(__file__).parent
_UNPRIVILEGED: Final = ("unit", "surface", "sim")
_TIERS: Final = (*_UNPRIVILEGED, "kernel", "lab", "machines", "bench", "interop", "packaging")


# The run time of an example depends on the machine's load, not on the code under test.
settings.register_profile("weave", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("weave")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options that select an engine, seeds and the length of a run."""
    parser.addoption(
        "--short", action="store_true", help="fewer seeds, examples and scenarios, as in make test"
    )
    parser.addoption("--quarter", type=int, metavar="NIGHT", help="a quarter of the seeds, as in make night")
    parser.addoption(
        "--engine",
        metavar="VERSION|DIRECTORY",
        help=f"Docker on the lab's hosts: {', '.join(VERSIONS)}, {INSTALLED}, or a directory"
        f" (default: {DEFAULT}, or {INSTALLED} if no tests are selected)",
    )
    parser.addoption("--no-fork", action="store_true", help="start each command and router as a new process")
    parser.addoption("--seed", type=int, default=1, help="seed of the random steps on real hosts")
    parser.addoption("--minutes", type=float, help="duration of the random steps (default: one short round)")
    parser.addoption("--steps-file", type=Path, help="replay the steps in this file instead of random ones")
    parser.addoption(
        "--sim-seeds",
        default="10",
        metavar="N|FIRST-LAST",
        help="number or range of seeds for the router simulations (default 10; nightly 1000)",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Isolate the run. Parallel workers inherit that."""
    if not hasattr(config, "workerinput"):
        isolate_run()
    config.option.engine = config.option.engine or (INSTALLED if _is_default_run(config) else DEFAULT)
    # A login session allows 1,024 open files. The proxy raises that limit, so its tests need more.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 16384)), hard))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Tests with an argument sim_seed run once for each seed."""
    if "sim_seed" in metafunc.fixturenames:
        first, dash, last = metafunc.config.getoption("--sim-seeds").partition("-")
        seeds = range(int(first), int(last) + 1) if dash else range(int(first))
        metafunc.parametrize("sim_seed", seeds)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the tiers that a default run leaves out."""
    tier = collection_path.name if collection_path.parent == _HERE else None
    if tier not in _TIERS or tier in _UNPRIVILEGED or not _is_default_run(config):
        return None
    return tier != "lab" or _explain_omission() is not None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark each test with its tier, and select those of a default run."""
    for item in items:
        tier = _tier(item)
        if tier:
            item.add_marker(tier)
        if tier == "lab" and not item.get_closest_marker("timeout"):
            # Each command has its own limit. A whole scenario takes minutes on a slow, busy machine.
            item.add_marker(pytest.mark.timeout(900))
    if _is_default_run(config):
        _keep(config, items, [item for item in items if _runs_by_default(item)])
    if _is_short_run(config):
        _keep(config, items, shorten(items))
    if config.option.quarter is not None:
        _keep(config, items, take_quarter(items, config.option.quarter))


def _keep(config: pytest.Config, items: list[pytest.Item], kept: list[pytest.Item]) -> None:
    config.hook.pytest_deselected(items=[*{*items}.difference(kept)])
    items[:] = kept


def pytest_collection_finish() -> None:
    """Exclude the thousands of collected tests, which live until exit, from garbage collection."""
    gc.freeze()
    gc.set_threshold(50_000)


def pytest_unconfigure(config: pytest.Config) -> None:
    """End a default run with what it left out."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter and _is_default_run(config) and (reason := _explain_omission()):
        reporter.write_line(f"Left out the real-host tests: {reason}")


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a coroutine function in an event loop of its own."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    arguments = inspect.signature(pyfuncitem.obj).parameters
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in arguments}))
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fail before any fixture when the machine lacks what the tier needs."""
    reason = _missing_prerequisite(_tier(item))
    if reason:
        pytest.fail(reason, pytrace=False)


@pytest.fixture(scope="session")
def cleanup_on_sigterm() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, so that fixtures still run, and remove what they leave if cut short."""
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    with sweeping():
        yield
    signal.signal(signal.SIGTERM, previous)


@pytest.fixture
def thinning(pytestconfig: pytest.Config) -> int:
    """The factor by which a test should reduce its interruption points or rounds; 1 except in a short run."""
    return THINNING if _is_short_run(pytestconfig) else 1


def _is_short_run(config: pytest.Config) -> bool:
    return config.getoption("--short") or _is_default_run(config)


def _is_default_run(config: pytest.Config) -> bool:
    paths = {(config.invocation_params.dir / argument).resolve() for argument in config.args}
    return not config.option.markexpr and paths <= {_HERE.resolve(), _HERE.parent.resolve()}


def _explain_omission() -> str | None:
    """Return why a default run leaves out the real-host tests. In CI it never does, so that they fail."""
    return None if os.environ.get("CI") else _missing_prerequisite("lab")


def _runs_by_default(item: pytest.Item) -> bool:
    markers = {marker.name for marker in item.iter_markers()}
    return "night" not in markers and not markers.isdisjoint(("smoke", *_UNPRIVILEGED))


def _tier(item: pytest.Item) -> str | None:
    first = item.path.relative_to(_HERE).parts[0]
    return first if first in _TIERS else None


@cache
def _missing_prerequisite(tier: str | None) -> str | None:
    if tier == "interop" and (reason := _missing_weaver()):
        return reason
    if tier in ("kernel", "interop"):
        if os.geteuid() != 0:
            return f"the {tier} tier needs root (network namespaces): run it as root"
        missing = [program for program in ("ip", "iptables", "unshare") if shutil.which(program) is None]
        return f"the {tier} tier needs {', '.join(missing)}: run `make needs`" if missing else None
    return needs.unmet() if tier in ("lab", "machines", "packaging") else None


def _missing_weaver() -> str | None:
    """Return the reason why no Go router is available, or None."""
    program = os.environ.get("WEAVER")
    if not program:
        return "the interop tier needs a Weave Net router: run `make interop WEAVER=/path/to/weaver`"
    if not os.access(program, os.X_OK):
        return f"WEAVER={program} is not executable"
    return None
