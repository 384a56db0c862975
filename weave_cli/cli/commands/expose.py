"""The expose and hide commands."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import addresses_argument
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.framework.suggestions import complete_from, weave_networks

_network_option = click.option(
    "--network",
    metavar="NETWORK",
    shell_complete=complete_from(weave_networks),
    help="A network from 'weave network create', instead of the network 'weave'",
)


@command("expose")
@_network_option
@click.option(
    "--allow-from",
    multiple=True,
    metavar="CIDR",
    help="Route these machines into the network; repeatable, and replaces the earlier list",
)
@click.option(
    "--dns/--no-dns",
    default=None,
    help="Whether this host resolves the network's names (default with --network: --dns)",
)
@click.option("-h", "fqdn", metavar="FQDN", help="Add this name for the addresses to weaveDNS")
@click.option(
    "--without-masquerade",
    is_flag=True,
    help="Keep the source addresses of traffic that this host routes into or out of the exposed subnet",
)
@addresses_argument
def expose(
    *,
    arguments: tuple[str, ...],
    network: str | None,
    allow_from: tuple[str, ...],
    dns: bool | None,
    fqdn: str | None,
    without_masquerade: bool,
) -> None:
    """Let this host reach the containers of a network.

    Gives the host an address on the network, and prints it. Addresses and names persist across reboots until
    'weave hide'. Repeat the command to add more names. Other machines get in only if you list them with
    --allow-from.

    With --network, the host reaches that network's containers as NAME.NETWORK.weave.local.

    Without --network, the host gets an address on the network 'weave', and ADDRESS is the same as for 'weave
    attach'. The host then acts as a router for the subnet of each address that it got. Containers in that
    subnet reach the outside through the host.
    """
    from weave_cli.cli.commands import expose_actions

    expose_actions.expose(
        arguments=arguments,
        network=network,
        allow_from=allow_from,
        dns=dns,
        fqdn=fqdn,
        without_masquerade=without_masquerade,
    )


@command("hide")
@_network_option
@dry_run_option
@addresses_argument
def hide(*, arguments: tuple[str, ...], network: str | None, dry_run: bool) -> None:
    """Remove the addresses that 'weave expose' gave this host.

    Prints the addresses. Use the same ADDRESS or --network as for 'weave expose'.
    """
    from weave_cli.cli.commands import expose_actions

    expose_actions.hide(arguments=arguments, network=network, dry_run=dry_run)
