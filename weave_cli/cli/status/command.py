"""The status and report commands; pages.py prints the pages."""

from __future__ import annotations

import sys
from typing import Final

import click

from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.command import ARGUMENTS, LOCAL, WeaveCommand, command, replace_file
from weave_cli.cli.framework.location import Needs, RemoteCommand
from weave_cli.cli.framework.options import duration_option
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.suggestions import single_choice

_PAGES: Final = (
    "services",
    "targets",
    "connections",
    "peers",
    "members",
    "dns",
    "ipam",
    "topology",
    "config",
)


class _StatusCommand(WeaveCommand):
    def make_remote_command(self, ctx: click.Context) -> RemoteCommand:
        """Build the command for the Docker host, so that --svg still writes a local file."""
        path = ctx.params.get("svg")
        if path in (None, "-"):
            return super().make_remote_command(ctx)
        return RemoteCommand(arguments=replace_file(ctx.meta[ARGUMENTS], "--svg"), output_path=path)

    def find_needs(self, ctx: click.Context) -> Needs:
        # Both read the stored configuration; the overview does so for its verdict.
        has_verdict = not ctx.params["topics"] and sys.stdout.isatty()
        return Needs.HOST if has_verdict or ctx.params["topics"] == ("config",) else self.needs

    def invoke(self, ctx: click.Context) -> object:
        if ctx.params["web"]:  # the browser is local, wherever Docker is
            ctx.meta[LOCAL] = True
        return super().invoke(ctx)


@command("status", kind=_StatusCommand, needs=Needs.SOCKETS)
@click.option("--details", is_flag=True, help="On a terminal, add the details that a pipe gets")
@duration_option("--watch", bare="2s", help="Refresh at this interval until Ctrl-C (default 2s)")
@click.option(
    "--svg",
    type=click.Path(dir_okay=False, allow_dash=True),
    metavar="FILE",
    help="Topology: write an SVG image to FILE (- for stdout)",
)
@click.option("--dot", is_flag=True, help="Topology: print it in Graphviz format")
@click.option("--web", is_flag=True, help="Show the whole mesh in a browser")
@click.argument(
    "topics",
    type=str.lower,
    nargs=-1,
    metavar=f"[{'|'.join(_PAGES)}]",
    shell_complete=single_choice(*_PAGES),
)
def status(
    *, topics: tuple[str, ...], details: bool, watch: float | None, svg: str | None, dot: bool, web: bool
) -> int:
    """Show the state of this host and of the mesh.

    On a terminal, this shows the verdict, the hosts with problems first, and the services lost with them.

    Name a page for more. 'services' shows what runs on which host. 'topology' draws the mesh with the overlay
    and latency of each connection, and shows which hosts are missing. 'members' shows when each host of an
    encrypted mesh joined, and who invited it. 'config' shows the stored options, without secrets, also while
    weave is stopped.

    In 'services', a missing host's Compose services stay for 30 days, or if they are placed, until you remove
    the host. Its containers stay until this host's router restarts. Their state is 'unknown' for hosts with
    Weave Net, and for a minute after a host's router stops.

    Except for 'config', the exit status is 1 if the router is unreachable; without a page, also if it is not
    ready.
    """
    settings = read_settings()
    output = get_output()
    page = "/".join(topics)
    is_drawn = svg is not None or dot
    if web and (page or details or is_drawn or watch is not None or output.is_json):
        raise click.UsageError("--web takes no page and no other option")
    if details and page:
        raise click.UsageError("--details takes no page")
    if is_drawn and page != "topology":
        raise click.UsageError("--svg and --dot are for 'weave status topology'")
    if watch is not None and (is_drawn or output.is_json):
        raise click.UsageError("--watch shows text only")
    if watch is not None and page == "config":
        raise click.UsageError("--watch cannot be used with 'config'")
    if page and page not in _PAGES:
        raise UsageError(
            f"unknown status page: {page}", hint=f"Pages: {', '.join(_PAGES)}.", code=Code.UNKNOWN_PAGE
        )
    from weave_cli.cli.status import pages

    is_ready = True
    if web:
        pages.open_web_page(settings)
    elif watch is not None:
        pages.watch(page, settings, every_s=watch, wants_details=details)
    elif is_drawn and not output.is_json:
        pages.write_picture(settings, svg, wants_dot=dot)
    else:
        is_ready = pages.emit_page(page, settings, output, wants_details=details)
    return ExitStatus.SUCCESS if is_ready else ExitStatus.FAILURE


@command("report", needs=Needs.ROUTER)
@click.option("-f", "--format", "template", metavar="TEMPLATE", help="Format the report with a Go template")
def report(*, template: str | None) -> None:
    """Print the full state of the router as JSON.

    To print a part of it, use a template: weave report -f '{{.Router.Name}}'.
    """
    from weave_cli.cli.status import pages

    pages.report(template=template)
