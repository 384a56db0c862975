"""The command connectivity."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING

import click

from weave_cli.base.error_codes import ExitStatus
from weave_cli.cli.framework.arguments import OptionalValue
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.framework.suggestions import one_of, other_hosts
from weave_cli.cli.output.console import choose_paint
from weave_cli.cli.output.wrapping import wrap

if TYPE_CHECKING:
    from weave_cli.cli.doctor.connectivity.results import TargetResult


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
def connectivity(*, word: str, hosts: tuple[str, ...] | None) -> int:
    """Test connections between containers.

    Starts two temporary containers on this host and tests ping, UDP, TCP, full-size packets, multicast and
    DNS between them, and reports where packets are lost. On other hosts, the router answers in place of a
    container; HOST is a nickname, a peer name or an address from 'weave status connections'.

    Exit status: 0 all tests passed, 10 they passed but traffic takes the slow path, 11 a test failed, 1 the
    tests could not run.
    """
    with docker_session() as (docker, settings, progress):
        from weave_cli.cli.doctor.connectivity.runner import run_trial

        results = run_trial(docker, settings, progress, wanted=hosts)
    text = "".join(f"{line}\n" for line in lay_out(results))
    get_output().answer("Connectivity", {"targets": [asdict(one) for one in results]}, text=text)
    if any(one.loss for one in results):
        return ExitStatus.BROKEN
    return ExitStatus.WARNINGS if any(one.notice for one in results) else ExitStatus.SUCCESS


def lay_out(results: Sequence[TargetResult]) -> Iterator[str]:
    paint = choose_paint()
    for one in results:
        where = f" at {one.address}" if one.address else ""
        yield paint(f"{one.host or 'this host'}{where}", "strong")
        for probe in one.probes:
            verdict = paint("ok    ", "good") if probe.passed else paint("FAILED", "failed")
            yield wrap(f"  {verdict} {probe.probe:<9} ", probe.detail)
        if one.loss is not None:
            yield wrap(f"  lost on the leg {paint(one.loss.leg, 'strong')}: ", one.loss.reason)
            yield wrap("  look: ", one.loss.mend, is_command=True)
        if one.notice:
            yield wrap(f"  {paint('WARNING', 'warn')} ", one.notice)
    broken = sum(one.loss is not None for one in results)
    yield f"{broken} of {len(results)} FAILED" if broken else f"all {len(results)} ok"
