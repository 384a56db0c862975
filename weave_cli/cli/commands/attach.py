"""The attach and detach commands."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import addresses_and_container, multicast_option
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.framework.suggestions import running_containers


@command("attach", runs="commands.run_actions:attach_command")
@click.option("--rewrite-hosts", is_flag=True, help="Write addresses and name to its /etc/hosts")
@click.option(
    "--add-host",
    multiple=True,
    metavar="NAME:ADDRESS",
    help="Extra line for the rewritten /etc/hosts; repeatable",
)
@multicast_option
@click.option("--without-dns", is_flag=True, help="Do not add its name to weaveDNS")
@click.option("--or-die", is_flag=True, hidden=True, help="Kill the container if attaching fails")
@click.option("--or-kill", is_flag=True, hidden=True, help="Kill the container's process if attaching fails")
@addresses_and_container(running_containers)
def attach_command() -> None:
    """Attach a running container to the weave network.

    Prints the addresses. ADDRESS is one of: a CIDR such as 10.2.1.1/24; net:10.2.1.0/24 for a free address
    in that subnet; net:default (the default) for a free address in the default subnet. A container can have
    several addresses.
    """


@command("detach", runs="commands.run_actions:detach_command")
@dry_run_option
@addresses_and_container(running_containers)
def detach_command() -> None:
    """Remove weave addresses from a running container.

    Prints the addresses. Use the same ADDRESS as for 'weave attach'. Removing the last address also removes
    the container's weave interface.
    """
