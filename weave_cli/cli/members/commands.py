"""The invite and revoke commands."""

from __future__ import annotations

import math
from typing import Final

import click

from weave_cli.base.durations import parse_duration
from weave_cli.base.errors import UsageError
from weave_cli.cli.framework.command import command, group
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.options import parsed_by
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.framework.suggestions import complete_from, other_members

_HOUR_S: Final = 3600
_MAX_LIFETIME_S: Final = 365 * 24 * _HOUR_S


def _parse_lifetime(text: str) -> int:
    seconds = parse_duration(text)
    if not 0 < seconds <= _MAX_LIFETIME_S:
        raise UsageError(f"must be more than 0s and at most {_MAX_LIFETIME_S // _HOUR_S}h")
    return math.ceil(seconds)


@group(
    "invite",
    needs=Needs.SOCKETS,
    invoke_without_command=True,
    subcommand_metavar="[COMMAND]",
    runs="members.actions:invite",
)
@click.option("--uses", type=click.IntRange(1, 10_000), metavar="N", help="Admit N hosts (default 1)")
@click.option("--expires", metavar="TIME", callback=parsed_by(_parse_lifetime), help="Lifetime (default 1h)")
@click.option(
    "--address",
    multiple=True,
    metavar="HOST[:PORT]",
    help="Where new hosts reach this one, such as behind NAT; repeatable (default: its own addresses)",
)
@click.option(
    "--dial",
    metavar="HOST[:PORT]",
    help="Make this host connect to the new host at this address. Use it if the new host cannot reach"
    " this one",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the token")
def invite() -> None:
    """Print the command with which another host joins.

    The mesh must be encrypted, by --encrypt or a password, and this host must be running when the other one
    joins. Keep the token secret until it is used up.
    """


@invite.subcommand("rm", runs="members.actions:remove_invitations")
@click.argument("ids", nargs=-1, required=True, metavar="ID...")
def remove_invitations() -> None:
    """Remove invitations of this host."""


@invite.subcommand("ls", runs="members.actions:list_invitations")
def list_invitations() -> None:
    """List the open invitations of this host."""


@command("revoke", needs=Needs.SOCKETS, runs="members.actions:revoke")
@click.option(
    "-f",
    "--force",
    is_flag=True,
    help="Continue even if that also cuts off hosts that cannot get the new secret, such as hosts with"
    " Weave Net",
)
@dry_run_option
@click.argument("host", shell_complete=complete_from(other_members))
def revoke() -> None:
    """Lock a host out of an encrypted mesh.

    HOST is a nickname, peer name or key from 'weave status members'. All reachable hosts close their
    connections to it and change the secret, and its addresses and names are reclaimed. From then on, new
    hosts need an invitation: a password is no longer enough.
    """
