"""The command connectivity."""

from __future__ import annotations

from dataclasses import asdict

import click

from weave_cli.commands.command import command
from weave_cli.commands.output_options import get_output
from weave_cli.commands.session import docker_session
from weave_cli.commands.suggestions import one_of, other_hosts
from weave_cli.commands.typed_words import OptionalValue
from weave_cli.error_codes import ExitStatus
from weave_cli.output.console import show_styled
from weave_cli.output.wrapping import find_width


def _split_hosts(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> tuple[str, ...] | None:
    """None without the option; empty for all hosts."""
    if not texts:
        return None
    return () if "" in texts else tuple(word for text in texts for word in text.split(",") if word)


def _is_host(word: str) -> bool:
    return word.lower() != "test" and not word.startswith("-")


@command("connectivity")
@click.argument("word", metavar="test", type=click.Choice(["test"]))
@click.option(
    "--hosts",
    cls=OptionalValue,
    bare="",
    takes=_is_host,
    multiple=True,
    metavar="[HOST,...]",
    callback=_split_hosts,
    shell_complete=one_of(other_hosts),
    help="Also test to other hosts: these, or all",
)
@click.pass_context
def connectivity(context: click.Context, *, word: str, hosts: tuple[str, ...] | None) -> None:
    """Test connections between containers.

    Starts two temporary containers on this host and tests ping, UDP, TCP, full-size packets, multicast and
    DNS between them, and reports where packets are lost. On other hosts, the router answers in place of a
    container; HOST is a nickname, a peer name or an address from 'weave status connections'.

    Exit status: 0 all tests passed, 10 they passed but traffic takes the slow path, 11 a test failed, 1 the
    tests could not run.
    """
    with docker_session() as (docker, settings, progress):
        from weave_cli.connectivity.trial import run_trial
        from weave_cli.output.connectivity import lay_out

        results = run_trial(docker, settings, progress, wanted=hosts)
    output = get_output()
    output.answer("Connectivity", {"targets": [asdict(one) for one in results]})
    if not output.is_json:
        show_styled(lay_out(results, find_width()))
    if any(one.loss for one in results):
        context.exit(ExitStatus.BROKEN)
    context.exit(ExitStatus.WARNINGS if any(one.notice for one in results) else ExitStatus.SUCCESS)
