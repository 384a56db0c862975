"""The command rejoin."""

from __future__ import annotations

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.session import exclusive_session


@command("rejoin")
def rejoin() -> None:
    """Bring a copied or removed host back into the mesh.

    For copies of another host, hosts that 'weave rmpeer' removed, and hosts restored from an old backup:
    their name or addresses belong to other hosts. 'weave status' says when to run this. Containers keep
    running, and keep their addresses unless they are in use elsewhere; it prints how to give those new ones.
    """
    from weave_cli.cli.commands.rejoin_steps import rejoin_mesh

    with exclusive_session() as (docker, settings, progress):
        rejoin_mesh(docker, settings, progress)
