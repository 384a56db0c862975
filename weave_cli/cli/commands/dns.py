"""The dns-args, dns-add, dns-remove and dns-lookup commands."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.suggestions import (
    complete_from,
    ips_then_container,
    known_names,
    qualified_names,
)


@command(
    "dns-args",
    needs=Needs.ROUTER,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
    runs="commands.dns_args:dns_args",
)
@click.argument("arguments", nargs=-1, metavar="[DOCKER-RUN-ARGUMENT]...", type=click.UNPROCESSED)
def dns_args() -> None:
    """Print the 'docker run' options that enable weaveDNS.

    A container needs these options to resolve names on other hosts, except with 'weave dns-default enable',
    'weave run' or the proxy.

    You can repeat arguments of your 'docker run' after the command. For example, 'weave dns-args --name web'
    also prints --hostname=web.weave.local. It does not print the arguments that you gave.

    On a host with --only-networks, a container on another host resolves only by its full name, such as
    db.edge.weave.local.

    The output has no final newline. It is empty if weaveDNS is disabled.
    """


_addresses_and_container = click.argument(
    "arguments", nargs=-1, metavar="[ADDRESS]... [CONTAINER]", shell_complete=ips_then_container
)


@command("dns-add", runs="commands.dns_actions:dns_add")
@click.option("-h", "fqdn", metavar="FQDN", help="Name to add (default: the container's hostname)")
@_addresses_and_container
def dns_add() -> None:
    """Add a name to weaveDNS.

    The name points to each ADDRESS, by default to CONTAINER's weave addresses. It is removed when the
    container stops; without CONTAINER, it stays until 'weave dns-remove'.
    """


@command("dns-remove", runs="commands.dns_actions:dns_remove")
@click.option(
    "-h",
    "fqdn",
    metavar="FQDN",
    shell_complete=complete_from(qualified_names),
    help="Name to remove (default: all of CONTAINER's)",
)
@_addresses_and_container
def dns_remove() -> None:
    """Remove names from weaveDNS.

    Use the same arguments as for 'weave dns-add'.
    """


@command("dns-lookup", needs=Needs.ROUTER, runs="commands.dns_actions:dns_lookup")
@click.argument("name", shell_complete=complete_from(known_names))
def dns_lookup() -> None:
    """Look up a name in weaveDNS.

    Prints one address per line, and nothing for an unknown name. The weaveDNS domain may be omitted.
    """
