"""Runs the stop commands and reset: executes their plans under the host lock, or prints them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from weave_cli.base.plan import Step, execute_plan
from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default import changes as dns_default
from weave_cli.cli.framework.output_options import get_output, print_dry_run
from weave_cli.cli.framework.session import docker_session, exclusive_session
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.launch_options import COMPONENTS, Component
from weave_cli.deploy.observation import read_stored_settings
from weave_cli.deploy.proxy_beacon import points_to_proxy
from weave_cli.deploy.state_files import save_state
from weave_cli.engine.client import Docker
from weave_cli.lifecycle.local_host import LOCAL_HOST, Host
from weave_cli.lifecycle.reset import plan_reset
from weave_cli.lifecycle.stop import (
    plan_leftover_removal,
    plan_resumable_stop,
    plan_stop_plugin,
    plan_stop_proxy,
    plan_stop_router,
    prepare_next_launch,
    record_stop,
)


def stop(*, dry_run: bool) -> None:
    _apply(plan_resumable_stop, dry_run=dry_run, expects_relaunch=True)


def stop_router(*, dry_run: bool) -> None:
    _apply(plan_stop_router, dry_run=dry_run, expects_relaunch=True)


def stop_plugin(*, dry_run: bool) -> None:
    _apply(plan_stop_plugin, dry_run=dry_run, only="plugin")


def stop_proxy(*, dry_run: bool) -> None:
    _apply(plan_stop_proxy, dry_run=dry_run, only="proxy")


def reset(*, force: bool, keep_config: bool, dry_run: bool) -> None:
    _apply(
        partial(plan_reset, force=force, keep_config=keep_config, plan_dns_reset=dns_default.plan_reset),
        dry_run=dry_run,
        is_reset=True,
    )


def _apply(
    plan: Callable[[Docker, Host, Settings, Progress], Iterable[Step]],
    *,
    dry_run: bool,
    only: Component | None = None,
    is_reset: bool = False,
    expects_relaunch: bool = False,
) -> None:
    """Execute the plan, or only print it."""
    session = docker_session() if dry_run else exclusive_session(waits_for_docker=is_reset)
    with session as (docker, settings, progress):
        settings = read_stored_settings(settings)
        if expects_relaunch and not dry_run:
            prepare_next_launch(docker, LOCAL_HOST, settings, progress)
        steps = list(plan(docker, LOCAL_HOST, settings, progress))
        if not is_reset:
            steps[:0] = plan_leftover_removal(docker, settings, progress, [only] if only else COMPONENTS)
        if dry_run:
            print_dry_run(action for step in steps for action in step.actions)
            return
        used_proxy = points_to_proxy(settings)
        if not is_reset:
            steps.insert(0, Step(partial(record_stop, docker, settings, progress, only)))
            steps.append(Step(partial(save_state, docker, settings, progress)))
        execute_plan(steps)
        has_lost_proxy = used_proxy and not points_to_proxy(settings)
    if has_lost_proxy:
        # on stdout, as the original script did
        get_output().show(
            "WARNING: DOCKER_HOST points to the proxy, which is being stopped: 'eval $(weave env --restore)'"
            " points it back at the Docker daemon."
        )
