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


@discovery.subcommand("enable")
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
def enable(*, network: str, label_prefix: tuple[str, ...], real_names: bool | None) -> None:
    """Serve a network's containers on this host.

    Prints the directory to mount. Compose's project, service and oneoff labels are always shared, and so
    are short labels such as visibility=lan, unless their name suggests a secret.
    """
    from weave_cli.cli.commands import discovery_actions

    discovery_actions.enable(network=network, label_prefix=label_prefix, real_names=real_names)


@discovery.subcommand("disable")
@click.argument("network")
def disable(*, network: str) -> None:
    """Stop serving a network's containers on this host."""
    from weave_cli.cli.commands import discovery_actions

    discovery_actions.disable(network=network)


@discovery.subcommand("share")
@click.argument("prefixes", metavar="PREFIX...", nargs=-1, required=True)
def share(*, prefixes: tuple[str, ...]) -> None:
    """Let other hosts read more labels of this host.

    Only for a host with --only-networks. By default, other hosts can choose only the prefixes traefik.,
    caddy and prometheus there.
    """
    from weave_cli.cli.commands import discovery_actions

    discovery_actions.share(prefixes)


@discovery.subcommand("unshare")
@click.argument("prefixes", metavar="PREFIX...", nargs=-1, required=True)
def unshare(*, prefixes: tuple[str, ...]) -> None:
    """Stop sharing labels with other hosts.

    Only for a host with --only-networks. 'weave discovery ls' lists the prefixes that it shares.
    """
    from weave_cli.cli.commands import discovery_actions

    discovery_actions.unshare(prefixes)


@discovery.subcommand("ls")
def list_networks() -> None:
    """List the networks that this host serves."""
    from weave_cli.cli.commands import discovery_actions

    discovery_actions.show()
