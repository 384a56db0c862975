"""The commands launch, launch-router, launch-plugin, launch-proxy and install-service."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import emit_launched, get_output, print_dry_run
from weave_cli.cli.framework.session import docker_session, exclusive_session
from weave_cli.cli.launch.command_class import LaunchCommand
from weave_cli.cli.launch.options import (
    daemon_options,
    launch_proxy_options,
    peers_argument,
    plugin_options,
    proxy_options,
    router_options,
    wait_option,
)
from weave_cli.cli.output.progress import Progress
from weave_cli.net.addresses import split_target

if TYPE_CHECKING:
    from weave_cli.deploy.launch_options import Component, LaunchOptions


@command("launch", kind=LaunchCommand)
@router_options
@plugin_options
@launch_proxy_options
@daemon_options
@wait_option
@peers_argument
def launch(**values: Any) -> None:
    """Start the router, network plugin and Docker API proxy.

    PEER is the address or name of another host, with :PORT if that is not 6783. A plugin or proxy that is
    already running is left as it is. Without PEER, on a terminal, prints the command for other hosts to
    join. Exits with status 4 if --wait times out; the daemons keep running and keep trying.

    With --join, returns when this host is connected, or fails and changes nothing. After --encrypt or --join,
    later launches need neither, until 'weave reset'.
    """
    _run_launch(values)


@command("launch-router", kind=LaunchCommand)
@router_options
@daemon_options
@wait_option
@peers_argument
def launch_router(**values: Any) -> None:
    """Start the router only.

    Prints the container ID. PEER is the address or name of another host, with :PORT if that is not 6783.
    """
    _run_launch(values, only="router")


@command("launch-plugin", kind=LaunchCommand)
@click.option("--managed", is_flag=True, help="Install the managed plugin for Docker swarm instead")
@plugin_options
@daemon_options
def launch_plugin(*, managed: bool, **values: Any) -> None:
    """Start the network plugin only.

    Prints the container ID. A plugin that is already running is left as it is.

    With --managed, creates or updates Docker's managed plugin 'weave:swarm' from this installation, enables
    it and prints its ID. Do this on every host of the swarm, then create networks for services and
    containers on a manager: 'docker network create --driver weave:swarm --attachable NAME'. Both plugins
    can run on one host.
    """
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
        from weave_cli.cli.launch.launch import launch_managed_plugin
        from weave_cli.cli.launch.local_host import LOCAL_HOST

        plugin_id = launch_managed_plugin(docker, LOCAL_HOST, settings, options, progress)
    emit_launched(swarm_plugin=plugin_id, text=f"{plugin_id}\n")


@command("launch-proxy", kind=LaunchCommand)
@proxy_options
@daemon_options
def launch_proxy(**values: Any) -> None:
    """Start the Docker API proxy only.

    Containers created through it, as after 'eval $(weave env)', are on the network before their programs
    start. Their variable WEAVE_CIDR sets the addresses; 'none' keeps a container off the network.
    """
    _run_launch(values, only="proxy")


def _run_launch(values: dict[str, Any], only: Component | None = None) -> None:
    """Launch all enabled daemons, or `only` one. values: click's parameters."""
    options = _read_options(values)
    with exclusive_session() as (docker, settings, progress):
        from weave_cli.cli.launch.launch import launch
        from weave_cli.cli.launch.local_host import LOCAL_HOST
        from weave_cli.deploy.builds import warn_about_outdated

        ids = launch(docker, LOCAL_HOST, settings, options, progress, only)
        warn_about_outdated(settings, progress)
    text = f"{ids[only]}\n" if only else ""
    emit_launched(router=ids.get("router"), plugin=ids.get("plugin"), proxy=ids.get("proxy"), text=text)
    if sys.stdout.isatty() and not (only or options.peers or options.token or options.has("--resume")):
        _show_join_command(settings, options)
    if options.wait is not None:  # after releasing the host lock
        from weave_cli.cli.launch.join import wait_until_joined
        from weave_cli.router_api.sync import RouterClient

        api, port = RouterClient(settings.http_address), options.apply_to(settings).port
        with Progress(get_output().notice) as progress:
            wait_until_joined(api, options.peers, port=port, limit_s=options.wait, reporter=progress)


def _read_options(values: dict[str, Any]) -> LaunchOptions:
    from weave_cli.cli.members.tokens import add_token
    from weave_cli.deploy.launch_options import make_launch_options

    has_router, text, path = "join" in values, values.pop("join", None), values.pop("join_file", None)
    options = make_launch_options(**values)
    if has_router:
        options = add_token(options, text, path)
    if options.has("--resume") and options.peers:
        message = f"--resume cannot be used with peers: {' '.join(options.peers)}"
        raise click.UsageError(message, click.get_current_context())
    for peer in options.peers:
        split_target(peer)  # rejects an invalid peer before anything is started
    return options


def _show_join_command(settings: Settings, options: LaunchOptions) -> None:
    from weave_cli.cli.launch.join import make_join_command
    from weave_cli.deploy.status import read_report

    with suppress(WeaveError):  # the launch has succeeded, with or without this hint
        report = read_report(settings)
        if report["Router"]["Encryption"] and not (
            options.password_file or options.password or settings.password
        ):
            get_output().show("To add a host, run: weave invite")
        elif line := make_join_command(report, options.get("--host")):
            get_output().show(f"On other hosts: {line}")


@command("install-service")
@click.option("--uninstall", is_flag=True, help="Remove the units and run containers again")
@click.option("--dry-run", is_flag=True, help="Print the files instead of writing them")
def install_service(*, uninstall: bool, dry_run: bool) -> None:
    """Run the router and plugin as systemd services.

    The network is then up before Docker starts its containers. Writes units to /etc/systemd/system, starts
    them, and removes the containers of router and plugin; options, addresses and peer name are kept, and
    attached containers stay connected. 'launch', 'stop' and 'reset' then act on the services. Run it again
    after an upgrade to update the units and restart the services.
    """
    with docker_session() if dry_run else exclusive_session() as (docker, settings, progress):
        from weave_cli.base.plan import PlannedAction
        from weave_cli.cli.launch import install_service as operation
        from weave_cli.deploy.builds import warn_about_outdated

        if uninstall and dry_run:
            print_dry_run(operation.plan_uninstall(settings))
        elif uninstall:
            operation.uninstall(docker, settings, progress)
        elif dry_run:
            units = operation.find_units(docker, settings, progress)
            for path, text in units.items():
                get_output().show(f"# {path}\n{text}")
            print_dry_run(PlannedAction(act="write", kind="file", name=path) for path in units)
        else:
            operation.install(docker, settings, progress)
            warn_about_outdated(settings, progress)
