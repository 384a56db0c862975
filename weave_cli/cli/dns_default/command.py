"""The dns-default command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import group
from weave_cli.cli.framework.output_options import dry_run_option


@group("dns-default", invoke_without_command=True, subcommand_metavar="[COMMAND]")
def dns_default() -> None:
    """Make weaveDNS the default name server of containers.

    Containers on this host then need neither 'weave dns-args' nor 'dns:' in a Compose file. Docker must be
    restarted after a change, which weave never does. Without a command, shows the current state.
    """
    if click.get_current_context().invoked_subcommand is None:
        from weave_cli.cli.dns_default import actions

        actions.show()


@dns_default.subcommand("enable")
@click.option(
    "--fallback",
    multiple=True,
    metavar="ADDRESS",
    help="Name server that containers use while weave is stopped; give the option twice for two servers"
    " (default: the servers in daemon.json, or else the host's)",
)
@click.option("--no-fallback", is_flag=True, help="List no name server besides weaveDNS")
@dry_run_option
def enable(*, fallback: tuple[str, ...], no_fallback: bool, dry_run: bool) -> None:
    """Set "dns" in Docker's daemon.json."""
    from weave_cli.cli.dns_default import actions

    actions.enable(fallback, no_fallback=no_fallback, dry_run=dry_run)


@dns_default.subcommand("disable")
@dry_run_option
def disable(*, dry_run: bool) -> None:
    """Restore the former value, as 'weave reset' does."""
    from weave_cli.cli.dns_default import actions

    actions.disable(dry_run=dry_run)
