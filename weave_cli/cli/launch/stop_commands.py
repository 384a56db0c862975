"""The commands stop, stop-router, stop-plugin, stop-proxy and reset."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import dry_run_option


@command("stop", runs="launch.stop_actions:stop")
@dry_run_option
def stop() -> None:
    """Stop weave on this host.

    Stops the router, plugin and proxy. Containers keep their interfaces and addresses, and those on this host
    can still reach each other. The Docker network 'weave' is removed unless a container, running or stopped,
    is attached to it. It is not an error if nothing is running.

    'weave launch --resume' starts them again with the same options, and 'docker start weave' also with the
    same build. After an upgrade, the image for the next launch is built before anything stops.
    """


@command("stop-router", runs="launch.stop_actions:stop_router")
@dry_run_option
def stop_router() -> None:
    """Stop the router only."""


@command("stop-plugin", runs="launch.stop_actions:stop_plugin")
@dry_run_option
def stop_plugin() -> None:
    """Stop the network plugin only.

    Removes the Docker network 'weave' first, unless containers are attached to it.
    """


@command("stop-proxy", runs="launch.stop_actions:stop_proxy")
@dry_run_option
def stop_proxy() -> None:
    """Stop the Docker API proxy only."""


@command("reset", runs="launch.stop_actions:reset")
@click.option(
    "--force",
    is_flag=True,
    help="Disconnect attached containers, and continue if the router is stopped",
)
@click.option("--keep-config", is_flag=True, help="Keep options, peers and membership for 'weave relaunch'")
@dry_run_option
def reset() -> None:
    """Leave the mesh and remove everything weave created.

    Hands this host's addresses over to other hosts, then removes the router, plugin, proxy and their state,
    the plugin's networks, the bridge, interfaces and firewall rules. Refuses while a container, running or
    stopped, is attached to one of the plugin's networks, because it would permanently lose that network.

    On a copy of another host, skip the handover: run 'weave stop-router', and then add --force.

    The image remains. The network docker_gwbridge is removed only if weave created it with its own isolation
    or IPv6 subnet, and no container uses it.

    You need --keep-config only to change the address range, or when weave advises it. The host then
    stays in the mesh: it forgets its addresses and hands none over, but keeps its options and secret for
    'weave relaunch'.
    """
