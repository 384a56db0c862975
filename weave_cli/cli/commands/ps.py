"""The ps command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.suggestions import complete_from, ps_owners


@command("ps")
@click.argument("names", nargs=-1, metavar="[CONTAINER]...", shell_complete=complete_from(ps_owners))
def ps(*, names: tuple[str, ...]) -> int:
    """List containers with their weave addresses.

    Each line shows a container, the MAC address of its weave interface, and the IP addresses. 'weave:expose'
    stands for this host. CONTAINER is an ID, a name or 'weave:expose' (default: all). On a terminal, the
    list also has a header, and each container's name, network, service and health.
    """
    from weave_cli.cli.commands import ps_actions

    return ps_actions.ps(names=names)
