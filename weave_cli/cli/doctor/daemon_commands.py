"""Fixes that start, restart or inspect a daemon without changing its options. No I/O."""

from __future__ import annotations

from weave_cli.base.fixes import Fix, Safe, advise, paste
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.deploy.start_advice import FIRST_LAUNCH, can_resume
from weave_cli.engine.container_values import OurContainer


def format_start(context: CheckContext, component: str) -> Fix:
    """A relaunch needs a stored configuration, and a plain launch would replace it."""
    if context.was_launched or (context.config.daemons and component != "router"):
        return paste(Safe.RECREATE, component)
    return advise(FIRST_LAUNCH)


def format_resume(context: CheckContext) -> Fix:
    """Without a stored router, `--resume` is refused."""
    return paste(Safe.RESUME) if can_resume(context.config) else advise(FIRST_LAUNCH)


def format_restart(daemon: OurContainer | None, default_name: str = "") -> Fix:
    command = Safe.RESTART_SERVICE if daemon and daemon.is_service else Safe.RESTART_DAEMON
    return paste(command, daemon.name if daemon else default_name)


def format_log(daemon: OurContainer | None, default_name: str = "") -> Fix:
    command = Safe.SERVICE_LOG if daemon and daemon.is_service else Safe.CONTAINER_LOG
    return paste(command, daemon.name if daemon else default_name)
