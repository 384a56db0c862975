"""The place command."""

from __future__ import annotations

import click

from weave_cli.base.settings import Settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.suggestions import Suggestion, complete_from


def _suggest_services(_: Settings) -> list[Suggestion]:
    from weave_cli.cli.place.compose import run_config

    return [(name, "service") for name in sorted(run_config("--services").split())]


# The project's files are on this machine, so the command must never move into a container.
@command("place", needs=Needs.NOTHING)
@click.option("--none", is_flag=True, help="Run none of the project's services on this host")
@click.option("--force", is_flag=True, help="Go ahead although a service may end up without its data")
@click.option(
    "--guard/--no-guard",
    default=None,
    help="Add the guard to the project's own file, or leave that file alone (default: as last time, or add)",
)
@click.option("--dry-run", is_flag=True, help="Show the changes without making them")
@click.argument("services", nargs=-1, metavar="[SERVICE]...", shell_complete=complete_from(_suggest_services))
def place(*, services: tuple[str, ...], none: bool, force: bool, guard: bool | None, dry_run: bool) -> None:
    """Choose which Compose services run on this host.

    Run it in the project's directory on each host, and then 'docker compose up -d'. It creates the project's
    networks on all hosts, and turns off all other services in compose.override.yaml. A guard in the project's
    own file keeps Compose from starting anything without that override.

    It refuses to separate a service from its data. Use --force after you have moved the data, or for replicas
    that each have their own.

    Without SERVICE, it prints the placement.
    """
    if none and services:
        raise click.UsageError("--none cannot be combined with a service")
    from weave_cli.cli.place import actions

    if services or none:
        actions.place(frozenset(services), force=force, guard=guard, dry_run=dry_run)
    else:
        actions.show()
