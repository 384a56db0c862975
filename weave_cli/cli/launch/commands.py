"""The commands launch, relaunch, launch-router, launch-plugin, launch-proxy and install-service."""

from __future__ import annotations

from typing import Final

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import dry_run_option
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

_DAEMONS: Final = ("router", "plugin", "proxy")


@command("launch", kind=LaunchCommand, runs="launch.actions:launch_all")
@router_options
@plugin_options
@launch_proxy_options
@daemon_options
@wait_option
@dry_run_option
@peers_argument
def launch() -> None:
    """Start weave on this host, or join a mesh.

    Starts the router, the network plugin and the Docker API proxy. A plugin or proxy that is already running
    is left unchanged.

    Use --encrypt on the first host, and --join on the others. With --join, the command returns when this host
    is connected. If the host cannot join, the command fails and changes nothing.

    To connect without an invitation, name another host as PEER. Add :PORT if its port is not 6783.

    If --wait times out, the command exits with status 4. The daemons keep running, and keep trying to
    connect.

    The options are stored until 'weave reset'. After 'weave stop', use 'weave launch --resume' to start with
    them again.

    A launch without --resume drops the stored options, except --only-networks, and warns about each. But a
    host that was launched with --encrypt or --join keeps its stored options even without --resume.

    If you repeat --encrypt or --join without --resume, repeat --trusted-subnets too. Otherwise the host
    drops its trusted subnets, and encrypts all traffic to other hosts.
    """


@command("relaunch", kind=LaunchCommand, runs="launch.actions:relaunch")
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
    help="Restart it even if it is unchanged; repeatable",
)
@click.option("--force", is_flag=True, help="Change an option that must be the same on all members")
@dry_run_option
@router_options
@plugin_options
@launch_proxy_options
@daemon_options
def relaunch() -> None:
    """Change options, or upgrade the running daemons.

    Changes only the given options and variables; 'weave status config' shows the stored ones. Builds the
    image, restarts the daemons that differ from the stored options or the installed build, and removes
    outdated images. If a daemon does not start, or the command is interrupted, all are rolled back.
    Containers keep running. After 'weave stop', it starts the daemons.

    To change peers, use 'weave connect' and 'weave forget'.
    """


@command("launch-router", kind=LaunchCommand, runs="launch.actions:launch_router")
@router_options
@daemon_options
@wait_option
@dry_run_option
@peers_argument
def launch_router() -> None:
    """Start the router only.

    Prints the container ID. PEER is the address or name of another host, with :PORT if that is not 6783.
    """


@command("launch-plugin", kind=LaunchCommand, runs="launch.actions:launch_plugin")
@click.option("--managed", is_flag=True, help="Install the managed plugin for Docker swarm instead")
@plugin_options
@daemon_options
@dry_run_option
def launch_plugin() -> None:
    """Start the network plugin only.

    Prints the container ID. A plugin that is already running is left as it is.

    With --managed, creates or updates Docker's managed plugin 'weave:swarm' from this installation, enables
    it and prints its ID. Do this on every host of the swarm, then create networks for services and
    containers on a manager: 'docker network create --driver weave:swarm --attachable NAME'. Both plugins
    can run on one host.
    """


@command("launch-proxy", kind=LaunchCommand, runs="launch.actions:launch_proxy")
@proxy_options
@daemon_options
@dry_run_option
def launch_proxy() -> None:
    """Start the Docker API proxy only.

    Containers created through it, as after 'eval $(weave env)', are on the network before their programs
    start. Their variable WEAVE_CIDR sets the addresses; 'none' keeps a container off the network.
    """


@command("install-service", runs="launch.actions:install_service")
@click.option("--uninstall", is_flag=True, help="Remove the units and run containers again")
@click.option("--dry-run", is_flag=True, help="Print the files instead of writing them")
def install_service() -> None:
    """Run the router and plugin as systemd services.

    Weave is then up before Docker starts its containers. Writes units to /etc/systemd/system, starts
    them, and removes the containers of router and plugin; options, addresses and peer name are kept, and
    attached containers stay connected. 'launch', 'relaunch', 'stop' and 'reset' then act on the services. If
    they are installed already, it updates the units and restarts them.
    """
