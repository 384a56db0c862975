"""The commands launch, relaunch, launch-router, launch-plugin, launch-proxy and install-service."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.launch.command_class import LaunchCommand
from weave_cli.cli.launch.options import (
    daemon_options,
    launch_proxy_options,
    pass_launch_options,
    peers_argument,
    plugin_options,
    proxy_options,
    router_options,
    wait_option,
)

if TYPE_CHECKING:
    from weave_cli.deploy.config.launch_options import Component, LaunchOptions

_DAEMONS: Final = ("router", "plugin", "proxy")


@command("launch", kind=LaunchCommand)
@router_options
@plugin_options
@launch_proxy_options
@daemon_options
@wait_option
@dry_run_option
@peers_argument
@pass_launch_options
def launch(options: LaunchOptions, *, dry_run: bool) -> None:
    """Start weave on this host, or join a mesh.

    Starts the router, the network plugin and the Docker API proxy. With --encrypt or --join, a new host gets
    the proxy only with --proxy or one of its options, or later from 'weave env'. A plugin or proxy that is
    already running is left unchanged. To change the options of running daemons, use 'weave relaunch'.

    Use --encrypt on the first host, and --join on the others. With --join, the command returns when this host
    is connected. If the host cannot join, the launch fails and is rolled back.

    To connect without an invitation, name another host as PEER. Add :PORT if its port is not this host's.

    If --wait times out, the command exits with status 4. The daemons keep running, and keep trying to
    connect.

    The options are stored until 'weave reset'. After 'weave stop', use 'weave launch --resume' to start with
    them again. An option that you add overrides the stored value of that option.

    Without --resume, a launch keeps the password and the options that protect the host, but may drop others.
    The exact rules are in the manual, in docs/reference/configuration.md.
    """
    from weave_cli.cli.launch import actions

    actions.launch(options, dry_run=dry_run)


@command("relaunch", kind=LaunchCommand)
@click.option(
    "--unset",
    multiple=True,
    metavar="NAME",
    help="Remove a stored option or variable, such as no-dns; repeatable",
)
@click.option(
    "--recreate",
    multiple=True,
    type=click.Choice(_DAEMONS),
    help="Restart this daemon even if it is unchanged; repeatable",
)
@click.option(
    "--force",
    is_flag=True,
    help="On a host launched with --encrypt or --join, allow a change of --ipalloc-range, --port,"
    " --dns-domain, --ipv6 or --ipv6-subnet. Make the same change on every host. Also allow"
    " an upgrade that cuts off hosts with an unsupported release",
)
@dry_run_option
@router_options
@plugin_options
@launch_proxy_options
@daemon_options
@pass_launch_options
def relaunch(options: LaunchOptions, *, recreate: tuple[Component, ...], force: bool, dry_run: bool) -> None:
    """Change options, or upgrade the running daemons.

    Changes only the options that you give, and the environment variables that you set, such as WEAVE_MTU. All
    other settings keep their stored values, which 'weave status config' shows. So --resume has no effect
    here.

    The command builds the image, and restarts each daemon whose options or build have changed. Then it
    removes weave's outdated images. Your containers keep running. After 'weave stop', the command starts the
    daemons.

    If a daemon does not start, or if the command is interrupted, all daemons are rolled back.

    To change peers, use 'weave connect' and 'weave forget'.
    """
    from weave_cli.cli.launch import actions

    actions.relaunch(options, recreate=recreate, force=force, dry_run=dry_run)


@command("launch-router", kind=LaunchCommand)
@router_options
@daemon_options
@wait_option
@dry_run_option
@peers_argument
@pass_launch_options
def launch_router(options: LaunchOptions, *, dry_run: bool) -> None:
    """Start the router only.

    Prints the container ID. PEER is the address or name of another host, with :PORT if its port is not this
    host's.
    """
    from weave_cli.cli.launch import actions

    actions.launch(options, only="router", dry_run=dry_run)


@command("launch-plugin", kind=LaunchCommand)
@click.option("--managed", is_flag=True, help="Install the managed plugin for Docker swarm instead")
@plugin_options
@daemon_options
@dry_run_option
@pass_launch_options
def launch_plugin(options: LaunchOptions, *, managed: bool, dry_run: bool) -> None:
    """Start the network plugin only.

    Prints the container ID. A plugin that is already running is left as it is.

    With --managed, creates or updates Docker's managed plugin 'weave:swarm' from this installation, enables
    it and prints its ID. Do this on every host of the swarm, then create networks for services and
    containers on a manager: 'docker network create --driver weave:swarm --attachable NAME'. Both plugins
    can run on one host.
    """
    from weave_cli.cli.launch import actions

    if managed:
        actions.launch_managed_plugin(options, dry_run=dry_run)
    else:
        actions.launch(options, only="plugin", dry_run=dry_run)


@command("launch-proxy", kind=LaunchCommand)
@proxy_options
@daemon_options
@dry_run_option
@pass_launch_options
def launch_proxy(options: LaunchOptions, *, dry_run: bool) -> None:
    """Start the Docker API proxy only.

    Containers created through it without --net, as after 'eval $(weave env)', are on the network before their
    programs start. Their variable WEAVE_CIDR sets the addresses; 'none' keeps a container off the network.
    """
    from weave_cli.cli.launch import actions

    actions.launch(options, only="proxy", dry_run=dry_run)


@command("install-service")
@click.option("--uninstall", is_flag=True, help="Remove the units and run containers again")
@click.option("--dry-run", is_flag=True, help="Print the files instead of writing them")
def install_service(*, uninstall: bool, dry_run: bool) -> None:
    """Run the router and plugin as systemd services.

    With services, weave is up before Docker starts your containers.

    The command writes systemd units to /etc/systemd/system, starts the services, and removes the containers
    of the router and the plugin. The host keeps its options, addresses and peer name, and attached containers
    stay connected. From then on, 'launch', 'relaunch', 'stop' and 'reset' act on the services.

    If the services are already installed, the command updates their units and restarts the services.
    """
    from weave_cli.cli.launch import actions

    actions.install_service(uninstall=uninstall, dry_run=dry_run)
