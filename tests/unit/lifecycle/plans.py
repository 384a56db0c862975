"""Runs the plans of launch, stop and reset on a fake engine and host."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.lifecycle.change import prepare_launch, prepare_reset, prepare_stop
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step

plan_stop = prepare_stop
plan_stop_router = partial(prepare_stop, only="router")
plan_stop_plugin = partial(prepare_stop, only="plugin")
plan_stop_proxy = partial(prepare_stop, only="proxy")


def plan_reset(session, **options):
    return prepare_reset(session, DockerRetry(session.client, session.reporter), **options)


def launch(client, host, settings, options, reporter, only=None):
    return prepare_launch(Session(client, host, settings, reporter), options, only).apply()


def apply(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> FakeReporter:
    reporter = FakeReporter()
    session = Session(engine.client, make_fake_host(engine), settings, reporter)
    retry = DockerRetry(engine.client, reporter) if plan is plan_reset else None
    execute(session, plan(session, **options), retry)
    return reporter


def dry_run(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> list[str]:
    """Return the actions that a dry run lists."""
    before = list(engine.calls)
    steps = plan(
        Session(engine.client, make_fake_host(engine), settings, FakeReporter(), is_dry_run=True), **options
    )
    actions = [str(action) for step in steps for action in step.shown]
    assert engine.calls == before
    return actions
