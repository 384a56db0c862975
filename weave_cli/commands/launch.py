"""The commands launch, launch-router and launch-plugin."""

from __future__ import annotations

import sys
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from weave_cli.commands.command import command
from weave_cli.commands.launch_command import LaunchCommand
from weave_cli.commands.options import (
    PLUGIN_ARGUMENTS,
    ROUTER_ARGUMENTS,
    apply_to_settings,
    log_level_option,
    no_restart_option,
    pass_on,
    peers_argument,
    plugin_options,
    proxy_among_others_options,
    router_options,
    settings_options,
    wait_option,
)
from weave_cli.commands.output_options import answer_launched, get_output
from weave_cli.commands.session import exclusive_session
from weave_cli.contracts.ipam_init import choose_ipam_init
from weave_cli.contracts.peer_targets import split_target
from weave_cli.errors import WeaveError

if TYPE_CHECKING:
    from weave_cli.containers.specs import PluginOptions, RouterOptions
    from weave_cli.settings import Settings


@command("launch", kind=LaunchCommand)
@router_options
@settings_options
@plugin_options
@proxy_among_others_options
@log_level_option
@no_restart_option
@wait_option
@peers_argument
def launch(**options: Any) -> None:
    """Start the router, network plugin and Docker API proxy.

    PEER is the address or name of another host, with :PORT if that is not 6783. A plugin or proxy that is
    already running is left as it is. Without PEER, on a terminal, prints the command for other hosts to
    join. Exits with status 4 if --wait times out; the daemons keep running and keep trying.
    """
    router = _router_options(options)
    with exclusive_session() as (docker, settings, progress):
        from weave_cli.commands.proxy import make_proxy_options
        from weave_cli.operations.launch import launch as act

        settings = apply_to_settings(settings, options)
        settings = replace(settings, wants_plugin=settings.wants_plugin and options["plugin"])
        proxy = make_proxy_options(options) if settings.wants_proxy and options["proxy"] else None
        launched = act(docker, settings, router, _plugin_options(options), progress, proxy=proxy)
    answer_launched(router=launched.router, plugin=launched.plugin, proxy=launched.proxy)
    if sys.stdout.isatty() and not (router.peers or router.resumes):
        _show_join_command(settings, router.host)
    _wait(options, settings)


@command("launch-router", kind=LaunchCommand)
@router_options
@settings_options
@log_level_option
@no_restart_option
@wait_option
@peers_argument
def launch_router(**options: Any) -> None:
    """Start the router only.

    Prints the container ID. PEER is the address or name of another host, with :PORT if that is not 6783.
    """
    router = _router_options(options)
    with exclusive_session() as (docker, settings, progress):
        from weave_cli.operations.launch import launch_router as act

        settings = apply_to_settings(settings, options)
        container_id = act(docker, settings, router, progress)
    answer_launched(router=container_id, text=f"{container_id}\n")
    _wait(options, settings)


@command("launch-plugin", kind=LaunchCommand)
@click.option("--managed", is_flag=True, help="Install the managed plugin for Docker swarm instead")
@plugin_options
@log_level_option
@no_restart_option
def launch_plugin(*, managed: bool, **options: Any) -> None:
    """Start the network plugin only.

    Prints the container ID. A plugin that is already running is left as it is.

    With --managed, creates or updates Docker's managed plugin 'weave:swarm' from this installation, enables
    it and prints its ID. Do this on every host of the swarm, then create networks for services and
    containers on a manager: 'docker network create --driver weave:swarm --attachable NAME'. Both plugins
    can run on one host.
    """
    if managed:
        _launch_managed(options)
        return
    with exclusive_session() as (docker, settings, progress):
        from weave_cli.operations.launch import launch_plugin as act

        container_id = act(docker, settings, _plugin_options(options), progress)
    answer_launched(plugin=container_id, text=f"{container_id}\n")


def _launch_managed(options: dict[str, Any]) -> None:
    for option, is_given in (
        ("--mesh-network-name", options["mesh_network_name"] is not None),
        ("--no-restart", options["no_restart"]),
    ):
        if is_given:
            raise click.UsageError(
                f"{option} cannot be used with --managed: Docker runs that plugin, without a network.",
                click.get_current_context(),
            )
    with exclusive_session() as (docker, settings, progress):
        from weave_cli.operations.swarm_plugin import launch_managed_plugin as act

        plugin_id = act(docker, settings, _plugin_options(options), progress)
    answer_launched(swarm_plugin=plugin_id, text=f"{plugin_id}\n")


def _show_join_command(settings: Settings, host: str | None) -> None:
    from weave_cli.operations.join_command import make_join_command
    from weave_cli.operations.status import read_report

    with suppress(WeaveError):  # the launch has succeeded, with or without this hint
        if line := make_join_command(read_report(settings), host):
            get_output().show(f"On other hosts: {line}")


def _wait(options: dict[str, Any], settings: Settings) -> None:
    """Handle --wait, after the lock of this host was released."""
    if options["wait"] is None:
        return
    from weave_cli.api.sync import RouterClient
    from weave_cli.operations.join_wait import wait_until_joined
    from weave_cli.output.progress import Progress

    port = settings.port if options["port"] is None else options["port"]
    with Progress(get_output().tell) as progress:
        wait_until_joined(
            RouterClient(settings.http_address),
            options["peers"],
            port=port,
            limit_s=options["wait"],
            reporter=progress,
        )


def _router_options(options: dict[str, Any]) -> RouterOptions:
    from weave_cli.containers.specs import RouterOptions

    if options["resume"] and options["peers"]:
        raise click.UsageError(
            f"--resume cannot be used with peers: {' '.join(options['peers'])}",
            click.get_current_context(),
        )
    for peer in options["peers"]:
        split_target(peer)  # refuses words that name no peer, before anything is started
    return RouterOptions(
        peers=options["peers"],
        nickname=options["nickname"],
        ipalloc_range=options["ipalloc_range"],
        ipalloc_default_subnet=options["ipalloc_default_subnet"],
        ipalloc_init=_first_ring(options["ipalloc_init"], options["init_peer_count"]),
        password=options["password"],
        password_files=options["password_file"],
        trusted_subnets=options["trusted_subnets"],
        resumes=options["resume"],
        restarts=not options["no_restart"],
        wants_dns=not options["no_dns"],
        dns_address=options["dns_listen_address"],
        host=options["host"],
        port=options["port"],
        arguments=pass_on(options, ROUTER_ARGUMENTS),
    )


def _first_ring(init: str | None, init_peer_count: int | None) -> str | None:
    """Combine --ipalloc-init and --init-peer-count; None if neither is given."""
    if init is None and init_peer_count is None:
        return None
    return str(choose_ipam_init(init, init_peer_count))


def _plugin_options(options: dict[str, Any]) -> PluginOptions:
    from weave_cli.containers.specs import PluginOptions

    return PluginOptions(arguments=pass_on(options, PLUGIN_ARGUMENTS), restarts=not options["no_restart"])
