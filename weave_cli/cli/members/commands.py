"""The invite and revoke commands."""

from __future__ import annotations

import math
from typing import Final

import click

from weave_cli.base.durations import parse_duration
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.command import command, group
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.options import parsed_by
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.framework.suggestions import complete_from, other_members
from weave_cli.net.addresses import split_target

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
def invite(
    *, uses: int | None, expires: int | None, address: tuple[str, ...], dial: str | None, quiet: bool
) -> None:
    """Print the command with which another host joins.

    The mesh must be encrypted, by --encrypt or a password, and this host must be running when the other one
    joins. Keep the token secret until it is used up.

    The printed command has this host's --only-networks, except with --dial.
    """
    from weave_cli.cli.members import actions

    if click.get_current_context().invoked_subcommand is None:
        for text in address if dial is None else (dial,):
            split_target(text)
        lifetime_s = expires or _HOUR_S
        actions.create_invitation(read_settings(), uses or 1, lifetime_s, address, dial or "", is_quiet=quiet)


@invite.subcommand("rm")
@click.argument("ids", nargs=-1, required=True, metavar="ID...")
def remove_invitations(*, ids: tuple[str, ...]) -> None:
    """Remove invitations of this host."""
    from weave_cli.cli.members import actions

    actions.remove_invitations(ids=ids)


@invite.subcommand("ls")
def list_invitations() -> None:
    """List the open invitations of this host."""
    from weave_cli.cli.members import actions

    actions.list_invitations()


@command("revoke", needs=Needs.SOCKETS)
@click.option(
    "-f",
    "--force",
    is_flag=True,
    help="Continue even if that also cuts off hosts that cannot get the new secret, such as hosts with"
    " Weave Net",
)
@dry_run_option
@click.argument("host", shell_complete=complete_from(other_members))
def revoke(*, host: str, force: bool, dry_run: bool) -> None:
    """Lock a host out of an encrypted mesh.

    HOST is a nickname, peer name or key from 'weave status members'. All reachable hosts close their
    connections to it and change the secret, and its addresses and names are reclaimed. From then on, new
    hosts need an invitation: a password is no longer enough.
    """
    from weave_cli.cli.members import actions

    actions.revoke(host=host, force=force, dry_run=dry_run)
