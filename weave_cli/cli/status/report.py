"""The report command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs


@command("report", needs=Needs.ROUTER, runs="status.pages:report")
@click.option("-f", "--format", "template", metavar="TEMPLATE", help="Format the report with a Go template")
def report() -> None:
    """Print the full state of the router as JSON.

    To print a part of it, use a template: weave report -f '{{.Router.Name}}'.
    """
