"""Runs the plans of launch, stop and reset on a fake engine and host."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from weave_cli.base.plan import Step, execute_plan
from weave_cli.base.settings import Settings
from weave_cli.lifecycle.change import prepare_launch
from weave_cli.lifecycle.executor import Session


def launch(client, host, settings, options, reporter, only=None):
    return prepare_launch(Session(client, host, settings, reporter), options, only).apply()


def apply(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> FakeReporter:
    reporter = FakeReporter()
    execute_plan(plan(engine.client, make_fake_host(engine), settings, reporter, **options))
    return reporter


def dry_run(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> list[str]:
    """Return the actions that a dry run lists."""
    before = list(engine.calls)
    steps = plan(engine.client, make_fake_host(engine), settings, FakeReporter(), **options)
    actions = [str(action) for step in steps for action in step.actions]
    assert engine.calls == before
    return actions
