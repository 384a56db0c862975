"""Context managers that check prerequisites and give a command its settings, progress and Docker client."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from weave_cli.base import interrupts
from weave_cli.base.lock import host_lock
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.progress import Progress
from weave_cli.engine.connection.client import Docker, open_docker
from weave_cli.engine.connection.docker_retry import wait_for_docker
from weave_cli.lifecycle.checks.host import check_machine


@contextmanager
def root_session() -> Iterator[tuple[Settings, Progress]]:
    """Open a session for a command that needs root on Linux, but not Docker."""
    settings = read_settings()
    interrupts.listen()
    with Progress(get_output().notice) as progress:
        check_machine(progress)
        yield settings, progress
        interrupts.finish()


@contextmanager
def docker_session() -> Iterator[tuple[Docker, Settings, Progress]]:
    """Open a session for a command that needs root and Docker, without taking the host lock."""
    with root_session() as (settings, progress):
        yield open_docker(settings), settings, progress


@contextmanager
def exclusive_session(*, waits_for_docker: bool = False) -> Iterator[tuple[Docker, Settings, Progress]]:
    """A Docker session that holds the host lock. With waits_for_docker, Docker may be restarting."""
    with root_session() as (settings, progress), host_lock(progress):
        if waits_for_docker:
            yield wait_for_docker(settings, progress), settings, progress
        else:
            yield open_docker(settings), settings, progress


@contextmanager
def any_docker_session() -> Iterator[tuple[Docker, Settings, Progress]]:
    """Open a session for a command that needs only Docker, which may be on another host."""
    settings = read_settings()
    if not runs_remotely(Needs.HOST, settings):
        with exclusive_session() as session:
            yield session
        return
    with Progress(get_output().notice) as progress:
        yield open_docker(settings), settings, progress
