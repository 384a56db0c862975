"""The command doctor."""

from __future__ import annotations

from dataclasses import asdict

import click

from weave_cli.commands.command import command
from weave_cli.commands.options import duration_option
from weave_cli.commands.output_options import get_output
from weave_cli.commands.session import root_session
from weave_cli.error_codes import ExitStatus
from weave_cli.output.console import show_styled
from weave_cli.output.wrapping import find_width


@command("doctor")
@duration_option("--wait", bare="1m", help="Repeat until all is well, for at most TIME (default 1m)")
@click.pass_context
def doctor(context: click.Context, *, wait: float | None) -> None:
    """Find problems on this host and between hosts.

    Says how to fix each problem, and changes nothing. Before the first launch, it tells whether a launch
    would succeed. Exit status: 0 all is well, 10 there are warnings, 11 something is broken, 1 the checks
    could not run.
    """
    with root_session() as (settings, progress):
        from weave_cli.doctor.examination import examine_until_well
        from weave_cli.doctor.findings import Verdict, find_worst
        from weave_cli.output.findings import lay_out

        seen = examine_until_well(settings, wait or 0.0, progress)
    worst = find_worst(seen)
    findings = [{"category": category.name, **asdict(one)} for category in seen for one in category.findings]
    output = get_output()
    output.answer(
        "Findings",
        {"verdict": worst.word, "findings": [{**one, "verdict": one["verdict"].word} for one in findings]},
    )
    if not output.is_json:
        show_styled(lay_out(seen, find_width()))
    # ExitStatus.FAILURE means that the checks could not run.
    statuses = {Verdict.WARNING: ExitStatus.WARNINGS, Verdict.FAILURE: ExitStatus.BROKEN}
    context.exit(statuses.get(worst, ExitStatus.SUCCESS))
