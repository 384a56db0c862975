"""The commands status, report and ps."""

from __future__ import annotations

import sys
from contextlib import suppress

import click

from weave_cli.commands.command import LOCAL, FileOutputCommand, command
from weave_cli.commands.location import Needs
from weave_cli.commands.options import duration_option
from weave_cli.commands.output_options import get_output, report_no_effect
from weave_cli.commands.suggestions import one_of, ps_owners, single_choice
from weave_cli.error_codes import ExitStatus, NoticeCode
from weave_cli.errors import RouterProblem, WeaveError
from weave_cli.output.answer import Output
from weave_cli.output.console import show_raw
from weave_cli.output.drawing import format_list
from weave_cli.settings import Settings, read_settings


class _StatusCommand(FileOutputCommand):
    def invoke(self, ctx: click.Context) -> object:
        if ctx.params["web"]:  # the browser is here, wherever Docker is
            ctx.meta[LOCAL] = True
        return super().invoke(ctx)


@command("status", kind=_StatusCommand, needs=Needs.SOCKETS)
@duration_option("--watch", bare="2s", help="Refresh at this interval until Ctrl-C (default 2s)")
@click.option(
    "--svg",
    type=click.Path(dir_okay=False, allow_dash=True),
    metavar="FILE",
    help="Topology: write an SVG picture to FILE; -: stdout",
)
@click.option("--dot", is_flag=True, help="Topology: print it in Graphviz format")
@click.option("--web", is_flag=True, help="Show the whole network in a browser")
@click.argument(
    "topics",
    type=str.lower,
    nargs=-1,
    metavar="[targets|connections|peers|dns|ipam|topology]",
    shell_complete=single_choice("targets", "connections", "peers", "dns", "ipam", "topology"),
)
@click.pass_context
def status(
    context: click.Context,
    *,
    topics: tuple[str, ...],
    watch: float | None,
    svg: str | None,
    dot: bool,
    web: bool,
) -> None:
    """Show the state of the router, plugin and proxy.

    On a terminal it begins with the hosts that have problems.

    Name a page for details. 'topology' draws the mesh with the overlay and latency of each connection, and
    shows which hosts are missing. Exit status 1 if the router does not answer or is not ready.
    """
    settings = read_settings()
    output = get_output(context)
    is_drawn = svg is not None or dot
    if web:
        if topics or is_drawn or watch is not None or output.is_json:
            raise click.UsageError("--web takes no page and no other option", context)
        from weave_cli.commands.status_web import open_status_page

        open_status_page(settings)
        return
    if is_drawn and topics != ("topology",):
        raise click.UsageError("--svg and --dot are for 'weave status topology'", context)
    if watch is not None and (is_drawn or output.is_json):
        raise click.UsageError("--watch shows text only", context)
    if output.is_json:
        from weave_cli.commands.status_json import answer_status

        exit_status = answer_status(topics, settings, output)
    else:
        from weave_cli.commands import status_text

        if watch is not None:
            status_text.watch_status(topics, settings, every_s=watch)
            return
        if topics == ("topology",):
            status_text.show_topology(settings, svg_file=svg, wants_dot=dot)
            return
        exit_status = status_text.show_status(topics, settings)
    if topics == ("connections",):
        _warn_of_firewall(settings, output)
    context.exit(exit_status)


def _warn_of_firewall(settings: Settings, output: Output) -> None:
    """Where a connection is missing or slow, tell if this host's firewall is what keeps others away."""
    from weave_cli.contracts.report_states import may_be_blocked
    from weave_cli.operations.status import read_report

    with suppress(WeaveError):  # which was told already
        report = read_report(settings)
        if may_be_blocked(report["Router"]["Connections"]):
            from weave_cli.doctor.firewall_warnings import examine_firewall

            for one in examine_firewall(settings, report):
                output.tell(f"WARNING: {one.seen}\nTo change that: {one.mend}", NoticeCode.FIREWALL)


@command("report", needs=Needs.ROUTER)
@click.option("-f", "--format", "template", metavar="TEMPLATE", help="Format the report with a Go template")
def report(*, template: str | None) -> None:
    """Print the full state of the router as JSON.

    To print a part of it, use a template: weave report -f '{{.Router.Name}}'.
    """
    from weave_cli.operations.router_call import call_router

    output = get_output()
    try:
        text = call_router(lambda api: api.get_report(template), read_settings())
    except RouterProblem as problem:
        if "during template execution" in problem.message:
            problem.hint = "Names are spelt as in 'weave report', such as {{.Router.NickName}}."
        raise
    if template is not None:
        output.answer("RenderedReport", {"text": text}, text=text)
    elif output.is_json:
        import json

        output.answer("Report", json.loads(text))
    else:
        show_raw(text)


@command("ps")
@click.argument("names", nargs=-1, metavar="[CONTAINER]...", shell_complete=one_of(ps_owners))
def ps(*, names: tuple[str, ...]) -> int:
    """List containers with their weave addresses.

    Each line shows a container, the MAC address of its weave interface, and the IP addresses. 'weave:expose'
    stands for this host. CONTAINER is an ID, a name or 'weave:expose' (default: all). On a terminal, the
    list also has a header and the containers' names.
    """
    from weave_cli.operations.status import list_attached_interfaces

    output = get_output()
    interfaces, rows = [], []
    for found in list_attached_interfaces(names, read_settings()):
        addresses = [str(cidr) for cidr in found.addresses]
        interfaces.append({"owner": found.owner, "mac": found.mac, "addresses": addresses})
        if sys.stdout.isatty():
            rows.append((found.owner, found.name or "(this host)", found.mac, " ".join(addresses)))
        else:
            output.show(" ".join([found.owner, found.mac, *addresses]))
    table = format_list(("CONTAINER", "NAME", "MAC ADDRESS", "IP ADDRESSES"), rows) if rows else ""
    output.answer("Interfaces", {"interfaces": interfaces}, text=table)
    exit_status = ExitStatus.SUCCESS
    for name in names:
        if not any(one["owner"] == name for one in interfaces):
            exit_status = report_no_effect(f"{name} is not a running container on the weave network.")
    return exit_status
