"""The command network."""

from __future__ import annotations

import sys

import click

from weave_cli.commands.command import command
from weave_cli.commands.output_options import get_output
from weave_cli.commands.session import docker_session
from weave_cli.error_codes import NoticeCode
from weave_cli.errors import UsageProblem
from weave_cli.output.columns import format_columns
from weave_cli.settings import read_settings


@command("network")
@click.option("--subnet", metavar="CIDR", help="Subnet of the network (default: a free /24)")
@click.option("--internal", is_flag=True, help="No access from its containers to other networks")
@click.option(
    "--opt",
    multiple=True,
    metavar="KEY=VALUE",
    help="Driver option; repeatable",
)
@click.argument("act", type=click.Choice(("create", "inspect", "ls", "list", "rm", "remove")))
@click.argument("names", nargs=-1, metavar="[NAME]...")
def network(
    *, act: str, names: tuple[str, ...], subnet: str | None, internal: bool, opt: tuple[str, ...]
) -> None:
    """Create, list or remove networks shared by all hosts.

    Use it where Docker has no cluster store. All connected hosts create the network in their Docker, and so
    do hosts that join later. Each network is isolated from the others. A network can be removed when no
    container on any host uses it.

    'inspect' prints networks as JSON. 'list' is the same as 'ls', and 'remove' the same as 'rm'.
    """
    context = click.get_current_context()
    if act != "create" and (subnet or internal or opt):
        raise click.UsageError("--subnet, --internal and --opt are for 'create'", context)
    if act == "inspect":
        if not names:
            raise click.UsageError("inspect takes the name of at least one network", context)
        _inspect(names)
        return
    if act in ("ls", "list"):
        _list(names)
        return
    if len(names) != 1:
        raise click.UsageError(f"{act} takes the name of one network", context)
    with docker_session() as (docker, settings, progress):
        from weave_cli.operations import networks

        if act in ("rm", "remove"):
            networks.remove_network(docker, settings, names[0], progress)
            return
        made = networks.create_network(
            docker, settings, names[0], subnet=subnet, options=opt, is_internal=internal, reporter=progress
        )
    get_output().answer("Networks", {"networks": [made.as_data()]}, text=f"{made.subnet}\n")


def _list(names: tuple[str, ...]) -> None:
    from weave_cli.operations.networks import list_networks

    rows = [one for one in list_networks(read_settings()) if not names or one.name in names]
    for name in set(names) - {one.name for one in rows}:
        get_output().tell(
            f"network {name} does not exist; 'weave network ls' lists all networks.", NoticeCode.NOTHING_TO_DO
        )
    cells = [(one.name, one.subnet, " ".join(one.hosts)) for one in rows]
    if sys.stdout.isatty():
        text = format_columns(("NAME", "SUBNET", "USED ON"), cells)
    else:
        text = "".join(" ".join(row).rstrip() + "\n" for row in cells)
    get_output().answer("Networks", {"networks": [one.as_data() for one in rows]}, text=text)


def _inspect(names: tuple[str, ...]) -> None:
    """Like docker: print the networks that exist, then fail for the others."""
    import json

    from weave_cli.operations.networks import list_networks

    known = {one.name: one.as_data() for one in list_networks(read_settings())}
    found = [known[name] for name in names if name in known]
    get_output().answer("Networks", {"networks": found}, text=json.dumps(found, indent=4) + "\n")
    if missing := [name for name in names if name not in known]:
        raise UsageProblem(
            f"no such shared network: {', '.join(missing)}",
            hint="'weave network ls' lists them. For other networks, use 'docker network inspect'.",
        )
