"""The forward command."""

from __future__ import annotations

from typing import Final

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.suggestions import complete_from, known_names, weave_networks

_MAX_PORT: Final = 65535


@command("forward", needs=Needs.NOTHING)
@click.option(
    "--network",
    metavar="NETWORK",
    shell_complete=complete_from(weave_networks),
    help="Network of the container, if several have that name",
)
@click.option(
    "--attach",
    metavar="ADDRESS",
    help="Connect from this address, given as for 'weave attach'. Needed if the container was attached"
    " to a subnet of its own, such as net:10.32.8.0/24, or if the host has no plugin",
)
@click.argument("target", metavar="NAME:PORT", shell_complete=complete_from(known_names))
@click.argument("local_port", metavar="[LOCAL_PORT]", required=False, type=click.IntRange(0, _MAX_PORT))
def forward(*, target: str, local_port: int | None, network: str | None, attach: str | None) -> None:
    """Forward a local port to a container on any host.

    Listens on the loopback address of this machine, also if Docker is elsewhere, until Ctrl-C. The container
    need not publish the port. NAME is a container name, a Compose service, an alias, NAME.NETWORK, a name in
    weaveDNS or an address, with brackets for IPv6. LOCAL_PORT defaults to PORT; 0 chooses a free one. Only
    TCP is forwarded.

    A network that exists on one host only, such as a Docker bridge, is reachable only through that host, and
    a bridge's aliases are not looked up. On a bridge without an --ip-range, the command may take the --ip of
    a stopped container, which cannot start meanwhile. A swarm network must be attachable.

    On a host with --only-networks, a container of another host needs its full name, such as
    db.edge.weave.local, or --network.
    """
    from weave_cli.cli.forward import actions

    actions.forward(target=target, local_port=local_port, network=network, attach=attach)
