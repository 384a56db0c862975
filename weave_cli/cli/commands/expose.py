"""The expose and hide commands."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import addresses_argument
from weave_cli.cli.framework.output_options import dry_run_option


@command("expose", runs="commands.expose_actions:expose")
@click.option("-h", "fqdn", metavar="FQDN", help="Add this name for the addresses to weaveDNS")
@click.option("--without-masquerade", is_flag=True, help="Do not masquerade traffic between subnets")
@addresses_argument
def expose() -> None:
    """Give this host addresses on the weave network.

    Prints the addresses. ADDRESS is the same as for 'weave attach'. The host can then reach containers in
    those subnets, and they can reach other networks through it. Addresses and names persist across
    reboots until 'weave hide'. Repeat the command to add more names.
    """


@command("hide", runs="commands.expose_actions:hide")
@dry_run_option
@addresses_argument
def hide() -> None:
    """Remove this host's addresses on the weave network.

    Prints the addresses. Use the same ADDRESS as for 'weave expose'.
    """
