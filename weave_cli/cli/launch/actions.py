"""Runs the launch commands: reads their options, takes the host lock, and prints the result."""

from __future__ import annotations

import sys
from collections.abc import Collection
from contextlib import suppress
from typing import Any

import click

from weave_cli.base.errors import WeaveError
from weave_cli.base.plan import PlannedAction
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.output_options import emit_launched, get_output, print_dry_run
from weave_cli.cli.framework.session import docker_session, exclusive_session
from weave_cli.cli.launch import install_service as installation
from weave_cli.cli.launch.command_class import FALSE_FLAGS
from weave_cli.cli.launch.launch import launch, launch_managed_plugin
from weave_cli.cli.launch.local_host import LOCAL_HOST
from weave_cli.cli.launch.relaunch import Relaunch
from weave_cli.cli.members.join import make_join_command, summarize, wait_until_joined
from weave_cli.cli.members.tokens import add_token
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.builds import warn_about_outdated
from weave_cli.deploy.config_values import parse_name
from weave_cli.deploy.host_config import HostConfig, read_config
from weave_cli.deploy.image.builder import remove_outdated_images
from weave_cli.deploy.launch_options import Component, LaunchOptions, make_launch_options
from weave_cli.deploy.status import read_report
from weave_cli.net.addresses import split_target
from weave_cli.router_api.sync import RouterClient


def relaunch(*, recreate: tuple[Component, ...], force: bool, dry_run: bool, **values: Any) -> None:
    options = _read_options(values)
    with docker_session() if dry_run else exclusive_session() as (docker, settings, progress):
        plan = Relaunch(docker, LOCAL_HOST, settings, options, progress, recreate=recreate, force=force)
        if dry_run:
            print_dry_run(plan.list_actions())
            return
        ids = plan.run()
        remove_outdated_images(docker)
        settings = _read_config().router_settings(settings)
    emit_launched(router=ids.get("router"), plugin=ids.get("plugin"), proxy=ids.get("proxy"))
    _show_summary(settings, ids, invites=options.encrypt)


def launch_all(**values: Any) -> None:
    _run_launch(values)


def launch_router(**values: Any) -> None:
    _run_launch(values, only="router")


def launch_proxy(**values: Any) -> None:
    _run_launch(values, only="proxy")


def launch_plugin(*, managed: bool, **values: Any) -> None:
    if not managed:
        _run_launch(values, only="plugin")
        return
    options = _read_options(values)
    for option, is_given in (
        ("--mesh-network-name", options.has("--mesh-network-name")),
        ("--no-restart", options.no_restart),
    ):
        if is_given:
            raise click.UsageError(
                f"{option} cannot be used with --managed: Docker runs that plugin, without a network.",
                click.get_current_context(),
            )
    with exclusive_session() as (docker, settings, progress):
        plugin_id = launch_managed_plugin(docker, LOCAL_HOST, settings, options, progress)
    emit_launched(swarm_plugin=plugin_id, text=f"{plugin_id}\n")


def _run_launch(values: dict[str, Any], only: Component | None = None) -> None:
    """Launch all enabled daemons, or `only` one. values: click's parameters."""
    options = _read_options(values)
    with exclusive_session() as (docker, settings, progress):
        ids = launch(docker, LOCAL_HOST, settings, options, progress, only)
        settings = _read_config().router_settings(settings)
        warn_about_outdated(settings, progress)
    text = f"{ids[only]}\n" if only else ""
    emit_launched(router=ids.get("router"), plugin=ids.get("plugin"), proxy=ids.get("proxy"), text=text)
    if options.wait is not None:  # after releasing the host lock
        api = RouterClient(settings.http_address)
        with Progress(get_output().notice) as progress:
            wait_until_joined(api, options.peers, port=settings.port, limit_s=options.wait, reporter=progress)
    if only is None:
        _show_summary(settings, ids, invites=not (options.peers or options.token or options.has("--resume")))


def _read_config() -> HostConfig:
    return read_config() or HostConfig()


def _read_options(values: dict[str, Any]) -> LaunchOptions:
    has_router, text, path = "join" in values, values.pop("join", None), values.pop("join_file", None)
    unset = click.get_current_context().meta[FALSE_FLAGS].union(map(parse_name, values.pop("unset", ())))
    options = make_launch_options(**values, unset=unset)
    if has_router:
        options = add_token(options, text, path)
    if options.has("--resume") and options.peers:
        message = f"--resume cannot be used with peers: {' '.join(options.peers)}"
        raise click.UsageError(message, click.get_current_context())
    for peer in options.peers:
        split_target(peer)  # rejects an invalid peer before anything is started
    return options


def _show_summary(settings: Settings, daemons: Collection[str], *, invites: bool) -> None:
    """On a terminal, print which daemons run. With `invites`, first say how to add a host."""
    if not sys.stdout.isatty():
        return
    with suppress(WeaveError):  # the launch has succeeded, with or without these lines
        report, config = read_report(settings), _read_config()
        if invites and config.is_member:
            get_output().show("To add a host, run: weave invite")
        elif invites and (line := make_join_command(report, config.get("router", "--host"))):
            get_output().show(f"On other hosts: {line}")
        get_output().show(summarize(report, sorted(daemons, key=lambda name: (name != "router", name))))


def install_service(*, uninstall: bool, dry_run: bool) -> None:
    with docker_session() if dry_run else exclusive_session() as (docker, settings, progress):
        if uninstall and dry_run:
            print_dry_run(installation.plan_uninstall(settings))
        elif uninstall:
            installation.uninstall(docker, settings, progress)
        elif dry_run:
            units = installation.find_units(docker, settings, progress)
            for path, text in units.items():
                get_output().show(f"# {path}\n{text}")
            print_dry_run(PlannedAction(act="write", kind="file", name=path) for path in units)
        else:
            installation.install(docker, settings, progress)
            warn_about_outdated(settings, progress)
