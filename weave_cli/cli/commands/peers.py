"""The connect, forget, rmpeer, rejoin and prime commands."""

from __future__ import annotations

import click

from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import dry_run_option
from weave_cli.cli.framework.suggestions import complete_from, known_targets, new_targets, unreachable_owners


@command("connect", needs=Needs.SOCKETS)
@click.option("--replace", is_flag=True, help="Forget all other peers; without PEER, forget all")
@click.argument("peers", nargs=-1, metavar="[PEER]...", shell_complete=complete_from(new_targets))
def connect(*, replace: bool, peers: tuple[str, ...]) -> None:
    """Add peers to connect to.

    PEER is an address or a name, with :PORT if its port is not this host's. Put an IPv6 address in brackets
    before :PORT. The router keeps trying to connect until you run 'weave forget', or revoke that host. It
    gives up if PEER is this host, or has the same peer name. Repeat the command to make it try again.

    If PEER is in another mesh, the command waits up to 20 s for the two meshes to merge. They merge only if
    one of the two meshes has no address in use on any of its hosts. Otherwise they stay separate, and the
    command prints a warning but exits with status 0.
    """
    from weave_cli.cli.commands import peer_actions

    peer_actions.connect(replace=replace, peers=peers)


@command("forget", needs=Needs.SOCKETS)
@click.argument(
    "peers", nargs=-1, required=True, metavar="PEER...", shell_complete=complete_from(known_targets)
)
@dry_run_option
def forget(*, peers: tuple[str, ...], dry_run: bool) -> None:
    """Stop trying to connect to peers.

    Use the same PEER as for 'weave launch' or 'weave connect'. Existing connections stay open, and peer
    discovery still finds hosts in the mesh.
    """
    from weave_cli.cli.commands import peer_actions

    peer_actions.forget(peers=peers, dry_run=dry_run)


@command("rmpeer", needs=Needs.SOCKETS)
@click.argument(
    "peers", nargs=-1, required=True, metavar="PEER...", shell_complete=complete_from(unreachable_owners)
)
@dry_run_option
def rmpeer(*, peers: tuple[str, ...], dry_run: bool) -> int:
    """Take over the addresses of permanently removed hosts.

    PEER is the nickname or the peer name from 'weave status ipam'. Run this on one host only, and only if
    the other host will never come back; otherwise its addresses are allocated twice.
    """
    from weave_cli.cli.commands import peer_actions

    return peer_actions.rmpeer(peers=peers, dry_run=dry_run)


@command("rejoin")
def rejoin() -> None:
    """Bring a copied or removed host back into the mesh.

    Run this when 'weave status' says so. That happens on a clone of another host, on a host that was removed
    with 'weave rmpeer', and on a host that was restored from an old backup. The name or the addresses of such
    a host now belong to other hosts. A removed host that was launched with --ephemeral comes back without
    this command.

    Containers keep running and keep their addresses. If one of their addresses is also in use on another
    host, the command prints how to replace that address.
    """
    from weave_cli.cli.commands.rejoin import rejoin_mesh
    from weave_cli.cli.framework.session import exclusive_session

    with exclusive_session() as (docker, settings, progress):
        rejoin_mesh(docker, settings, progress)


@command("prime", needs=Needs.ROUTER)
def prime() -> None:
    """Wait until addresses can be allocated.

    Returns once the hosts have agreed on how to divide the address range. Prints nothing.
    """
    from weave_cli.local.router_call import call_router

    call_router(lambda api: api.wait_for_ring(), read_settings())
