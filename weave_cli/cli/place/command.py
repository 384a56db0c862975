"""The place command."""

from __future__ import annotations

import click

from weave_cli.base.settings import Settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.suggestions import Suggestion, complete_from


def _suggest_services(_: Settings) -> list[Suggestion]:
    from weave_cli.cli.place.compose import Compose, list_services

    return [(name, "service") for name in sorted(list_services(Compose().read()))]


# The project's files are on this machine, so the command must never move into a container.
@command("place", needs=Needs.NOTHING)
@click.option("--apply", is_flag=True, help="Place the services as the project declares, or as last time")
@click.option("--none", is_flag=True, help="Run none of the project's services on this host")
@click.option("--undo", is_flag=True, help="Remove the placement from this host")
@click.option("--force", is_flag=True, help="Go ahead although a service may end up without its data")
@click.option("-p", "--project-name", metavar="NAME", help="The name that Compose gets with -p")
@click.option(
    "--env-file", metavar="FILE", multiple=True, help="A file that Compose gets with --env-file; repeatable"
)
@click.option(
    "--guard/--no-guard", hidden=True, expose_value=False, help="Ignored: the project's file never changes"
)
@click.option("--dry-run", is_flag=True, help="Show the changes without making them")
@click.argument("services", nargs=-1, metavar="[SERVICE]...", shell_complete=complete_from(_suggest_services))
def place(
    *,
    services: tuple[str, ...],
    apply: bool,
    none: bool,
    undo: bool,
    force: bool,
    project_name: str | None,
    env_file: tuple[str, ...],
    dry_run: bool,
) -> None:
    """Choose which Compose services run on this host.

    Name each service's hosts with x-weave-hosts in the Compose file. In the project's directory on each host,
    run 'weave place --apply', and then 'docker compose up -d'. For a project that names no hosts, give this
    host's services as arguments.

    The command creates the project's networks on all hosts, and turns off the other hosts' services in the
    project's override. It refuses to separate a service from its data. Use --force after you have moved the
    data, or to take a service over from a host that is down.

    Without arguments, it prints the placement.
    """
    given = {"--apply": apply, "--none": none, "--undo": undo, "a service": services}
    if len(chosen := [name for name, value in given.items() if value]) > 1:
        raise click.UsageError(f"{chosen[0]} cannot be combined with {chosen[1]}")
    from weave_cli.cli.place import actions, results
    from weave_cli.cli.place import undo as undoing
    from weave_cli.cli.place.compose import Compose

    compose = Compose(project_name, env_file)
    if undo:
        undoing.undo(compose, force=force, dry_run=dry_run)
    elif chosen:
        actions.place(compose, None if apply else frozenset(services), force=force, dry_run=dry_run)
    else:
        results.show(compose)


@command("store-placement", needs=Needs.SOCKETS, hidden=True)
@click.argument("project")
@click.argument("placement", required=False)
def store_placement(*, project: str, placement: str | None) -> None:
    """Give the router a placement in JSON, or remove it, as 'weave place' does."""
    from weave_cli.cli.place.store import store_text

    store_text(project, placement)
