"""The discovery command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import group


@group("discovery")
def discovery() -> None:
    """Let Traefik or Prometheus find containers on all hosts.

    Serves a read-only subset of Docker's API on a Unix socket on this host. It lists the containers of one
    network on all hosts, with their addresses, exposed ports, health and selected labels.
    """


@discovery.subcommand("enable", runs="commands.discovery_actions:enable")
@click.option(
    "--label-prefix",
    multiple=True,
    metavar="PREFIX",
    help="Share the labels that start with this; repeatable (default: the current prefixes, or traefik.,"
    " caddy and prometheus)",
)
@click.option(
    "--real-names/--no-real-names",
    default=None,
    help="List containers under their names in Docker instead of NAME.HOST (default: the current setting, or"
    " NAME.HOST)",
)
@click.argument("network")
def enable() -> None:
    """Serve a network's containers on this host.

    Prints the directory to mount. Compose's project, service and oneoff labels are always shared.
    """


@discovery.subcommand("disable", runs="commands.discovery_actions:disable")
@click.argument("network")
def disable() -> None:
    """Stop serving a network's containers on this host."""


@discovery.subcommand("ls", runs="commands.discovery_actions:show")
def list_networks() -> None:
    """List the networks that this host serves."""
