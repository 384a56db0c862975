"""Runs the stop commands and reset: executes their plans under the host lock, or prints them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from weave_cli.base.daemon_changes import announce_change
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.cli.dns_default import changes as dns_default
from weave_cli.cli.framework.output_options import get_output, print_dry_run
from weave_cli.cli.framework.session import docker_session, exclusive_session
from weave_cli.deploy.config.launch_options import Component
from weave_cli.deploy.observation import read_stored_settings
from weave_cli.deploy.proxy_beacon import points_to_proxy
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.lifecycle.change import prepare_reset, prepare_stop
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.local_host import LOCAL_HOST
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step, list_shown


def stop(*, dry_run: bool, only: Component | None = None) -> None:
    with _open_session(dry_run=dry_run) as session:
        _apply(session, prepare_stop(session, only))


def reset(*, force: bool, keep_config: bool, dry_run: bool) -> None:
    with _open_session(dry_run=dry_run, waits_for_docker=True) as session:
        edits = () if keep_config else dns_default.plan_reset(session.reporter)
        dns_steps = [Step(_undo_dns_default, edit).showing(edit.actions) for edit in edits]
        retry = DockerRetry(session.client, session.reporter)
        steps = prepare_reset(session, retry, force=force, keep_config=keep_config, dns_steps=dns_steps)
        _apply(session, steps, retry)


def _undo_dns_default(_: Session, edit: dns_default.Edit) -> None:
    edit.run()


def _apply(session: Session, steps: list[Step], retry: DockerRetry | None = None) -> None:
    if session.is_dry_run:
        print_dry_run(list_shown(steps))
        return
    with uninterruptible(FINISHED), announce_change():
        execute(session, steps, retry)


@contextmanager
def _open_session(*, dry_run: bool, waits_for_docker: bool = False) -> Iterator[Session]:
    access = docker_session() if dry_run else exclusive_session(waits_for_docker=waits_for_docker)
    with access as (docker, settings, progress):
        settings = read_stored_settings(settings)
        used_proxy = points_to_proxy(settings.client_host)
        yield Session(docker, LOCAL_HOST, settings, progress, is_dry_run=dry_run)
    if used_proxy and not points_to_proxy(settings.client_host):
        # on stdout, as the original script did
        get_output().show(
            "WARNING: DOCKER_HOST points to the proxy, which is being stopped: 'eval $(weave env --restore)'"
            " points it back at the Docker daemon."
        )
