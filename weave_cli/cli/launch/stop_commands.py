"""The commands stop, stop-router, stop-plugin, stop-proxy and reset."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import dry_run_option


@command("stop")
@dry_run_option
def stop(*, dry_run: bool) -> None:
    """Stop weave on this host.

    Stops the router, plugin and proxy. It is not an error if nothing is running.

    Containers keep their interfaces and addresses, and those on this host can still reach each other.
    weaveDNS and the overlay 'sleeve' stop at once, and all other traffic to other hosts after a minute.
    The network 'weave' and this host's copies of shared networks are removed from Docker until the next
    launch, except those to which a running or stopped container is attached.

    'weave launch --resume' starts the daemons again, with the same options and the installed build of weave.
    Without systemd services, so does 'docker start weave', but with the build that ran before.

    If you have installed a new build, 'weave stop' builds its image before it stops anything.
    """
    from weave_cli.cli.launch import stop_actions

    stop_actions.stop(dry_run=dry_run)


@command("stop-router")
@dry_run_option
def stop_router(*, dry_run: bool) -> None:
    """Stop the router only."""
    from weave_cli.cli.launch import stop_actions

    stop_actions.stop(only="router", dry_run=dry_run)


@command("stop-plugin")
@dry_run_option
def stop_plugin(*, dry_run: bool) -> None:
    """Stop the network plugin only.

    Also removes the network 'weave' and this host's copies of shared networks from Docker, and disables the
    managed plugin, unless they are in use.
    """
    from weave_cli.cli.launch import stop_actions

    stop_actions.stop(only="plugin", dry_run=dry_run)


@command("stop-proxy")
@dry_run_option
def stop_proxy(*, dry_run: bool) -> None:
    """Stop the Docker API proxy only."""
    from weave_cli.cli.launch import stop_actions

    stop_actions.stop(only="proxy", dry_run=dry_run)


@command("reset")
@click.option(
    "--force",
    is_flag=True,
    help="Disconnect attached containers, and continue if the router is stopped",
)
@click.option("--keep-config", is_flag=True, help="Keep options, peers and membership for 'weave relaunch'")
@dry_run_option
def reset(*, force: bool, keep_config: bool, dry_run: bool) -> None:
    """Leave the mesh and remove weave's daemons and data.

    Hands this host's addresses over to other hosts if the router is running. Then removes the router, plugin,
    proxy and their state, the plugin's networks, the bridge, interfaces and firewall rules. Refuses while a
    container, running or stopped, is attached to one of the plugin's networks, because it would permanently
    lose that network.

    A copy of another host, such as a cloned virtual machine, must not hand over the original's addresses. On
    a copy, run 'weave stop-router' and then 'weave reset --force'.

    Weave's image remains, and Docker's network docker_gwbridge may remain. With --dry-run, the command lists
    what it would remove.

    You need --keep-config only to change the address range, or when weave advises it. With that option, the
    host stays in the mesh, and keeps its options and its secret. It forgets its addresses without handing
    them over. Afterwards, start weave again with 'weave relaunch'.
    """
    from weave_cli.cli.launch import stop_actions

    stop_actions.reset(force=force, keep_config=keep_config, dry_run=dry_run)
