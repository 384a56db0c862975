"""Runs the steps of every plan: launch, relaunch, stop, reset, resume, rollback and recovery."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import partial

from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.interrupts import uninterruptible
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step
from weave_cli.router_api.health_file import DAEMONS, remove_health_files


def execute(session: Session, steps: Iterable[Step], retry: DockerRetry | None = None) -> WeaveError | None:
    """Run the steps. Returns the first error of an independent group, and raises that of any other step."""
    errors: dict[str, WeaveError] = {}
    with session.router_switch, _forgetting_unwanted_daemons():
        for step in list(steps):  # planning may refuse the command, so it must end before the first step
            if step.group in errors:
                continue
            try:
                if retry:
                    retry.run(partial(run_step, session, step))
                else:
                    run_step(session, step)
            except WeaveError as error:
                if step.group is None:
                    raise
                errors[step.group] = error
                session.router_switch.__exit__(type(error), error, None)
    return next(iter(errors.values()), None)


@contextmanager
def _forgetting_unwanted_daemons() -> Iterator[None]:
    """Keep the router from missing a daemon that the steps have turned off, or failed to launch."""
    try:
        yield
    finally:
        with suppress(WeaveError):
            config = read_config() or HostConfig()
            for daemon in DAEMONS:
                if not config.should_run(daemon):
                    remove_health_files(daemon)


def run_step(session: Session, step: Step) -> None:
    try:
        with nullcontext() if step.is_interruptible else uninterruptible():
            step.operation(session, *step.args, **step.kwargs)
    except OSError as error:
        raise HostError(
            f"cannot change {error.filename or 'this host'}: {error.strerror or error}",
            hint="Check that the disk is writable and has free space.",
        ) from error
