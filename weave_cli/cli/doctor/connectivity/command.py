"""The connectivity command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.arguments import OptionalValue
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.suggestions import complete_from, other_hosts


def _split_hosts(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> tuple[str, ...] | None:
    """Parse the values of --hosts: None without the option, and an empty tuple for all hosts."""
    if not texts:
        return None
    return () if "" in texts else tuple(host for text in texts for host in text.split(",") if host)


def _is_host(host: str) -> bool:
    return host.lower() != "test" and not host.startswith("-")


@command("connectivity")
@click.argument("action", metavar="test", type=click.Choice(["test"]), expose_value=False)
@click.option(
    "--hosts",
    cls=OptionalValue,
    bare="",
    takes=_is_host,
    multiple=True,
    metavar="[HOST,...]",
    callback=_split_hosts,
    shell_complete=complete_from(other_hosts),
    help="Also test connections to other hosts: those named, or all",
)
def connectivity(*, hosts: tuple[str, ...] | None) -> int:
    """Test connections between containers.

    Starts two temporary containers on this host, tests ping, UDP, TCP, full-size packets, multicast and DNS
    between them, and reports where packets are lost.

    With --hosts, it also tests the connections to other hosts, including those on the networks from 'weave
    network create' that this host uses. No container starts on the other hosts, because their routers respond
    to the tests. Name a host by its nickname, its peer name, or its address from 'weave status connections'.
    A host with --only-networks neither runs nor accepts tests, and is judged by the heartbeats of its
    connection.

    Exit status: 0 all tests passed, 10 they passed but traffic takes the slow path, 11 a test failed, 1 the
    tests could not run.
    """
    from weave_cli.cli.doctor.connectivity import actions

    return actions.connectivity(hosts=hosts)
