"""The doctor command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import duration_option


@command("doctor")
@duration_option("--wait", bare="1m", help="Repeat until all checks pass, for at most TIME (default 1m)")
@click.option("-v", "--verbose", is_flag=True, help="List passing checks on a terminal too")
def doctor(*, wait: float | None, verbose: bool) -> int:
    """Find problems on this host and between hosts.

    Shows how to fix each problem, and changes nothing. Before the first launch, it checks whether a launch
    would succeed. Exit status: 0 no problems, 10 warnings, 11 failures, 1 the checks could not run.
    """
    from weave_cli.cli.doctor import actions

    return actions.doctor(wait=wait, verbose=verbose)
