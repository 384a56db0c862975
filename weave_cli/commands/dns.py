"""The commands dns-args, dns-add, dns-remove and dns-lookup."""

from __future__ import annotations

import click

from weave_cli.addresses import Address, split_addresses
from weave_cli.commands.command import command
from weave_cli.commands.location import Needs
from weave_cli.commands.output_options import get_output, report_no_effect
from weave_cli.commands.suggestions import ips_then_container, known_names, one_of, whole_names
from weave_cli.error_codes import ExitStatus, NoticeCode
from weave_cli.output.progress import Progress
from weave_cli.settings import read_settings


@command(
    "dns-args",
    needs=Needs.ROUTER,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.argument("arguments", nargs=-1, metavar="[DOCKER-RUN-ARGUMENT]...", type=click.UNPROCESSED)
def dns_args(*, arguments: tuple[str, ...]) -> None:
    """Print the 'docker run' options that enable weaveDNS.

    Example: docker run --net=weave -h web.weave.local $(weave dns-args) IMAGE. If you also pass the other
    'docker run' arguments, the hostname is derived from --name. Prints no final newline, and nothing if
    weaveDNS is disabled.
    """
    from weave_cli.operations.dns import make_dns_arguments

    output = get_output()
    with Progress(output.tell) as progress:
        text = make_dns_arguments(arguments, read_settings(), progress)
    output.answer("DockerArguments", {"arguments": text.split()}, text=text)


_NAMED = click.argument(
    "arguments", nargs=-1, metavar="[ADDRESS]... [CONTAINER]", shell_complete=ips_then_container
)


@command("dns-add")
@click.option("-h", "fqdn", metavar="FQDN", help="Name to add (default: the container's hostname)")
@_NAMED
def dns_add(*, arguments: tuple[str, ...], fqdn: str | None) -> int:
    """Add a name to weaveDNS.

    The name points to each ADDRESS, or to CONTAINER's weave addresses if there is none. It is removed when
    the container stops; without CONTAINER, it stays until 'weave dns-remove'.
    """
    addresses, container = _split_named(arguments, fqdn)
    from weave_cli.operations.dns import NameNotAdded, add_names

    with Progress(get_output().tell) as progress:
        try:
            add_names(read_settings(), addresses, container, fqdn, progress)
        except NameNotAdded as problem:
            return report_no_effect(problem.message)
    return ExitStatus.SUCCESS


@command("dns-remove")
@click.option(
    "-h",
    "fqdn",
    metavar="FQDN",
    shell_complete=one_of(whole_names),
    help="Name to remove (default: all)",
)
@_NAMED
def dns_remove(*, arguments: tuple[str, ...], fqdn: str | None) -> None:
    """Remove names from weaveDNS.

    Use the same arguments as for 'weave dns-add'.
    """
    addresses, container = _split_named(arguments, fqdn)
    from weave_cli.operations.dns import remove_names

    with Progress(get_output().tell) as progress:
        remove_names(read_settings(), addresses, container, fqdn, progress)


def _split_named(arguments: tuple[str, ...], fqdn: str | None) -> tuple[tuple[Address, ...], str | None]:
    """Split into addresses and container; the container may be missing if there are addresses and a name."""
    addresses, rest = split_addresses(arguments)
    if len(rest) > 1:
        raise click.UsageError(f"more than one container: {' '.join(rest)}", click.get_current_context())
    if not rest and not (addresses and fqdn):
        raise click.UsageError("missing container, or addresses and -h FQDN", click.get_current_context())
    return addresses, rest[0] if rest else None


@command("dns-lookup", needs=Needs.ROUTER)
@click.argument("name", shell_complete=one_of(known_names))
def dns_lookup(*, name: str) -> None:
    """Look up a name in weaveDNS.

    Prints one address per line, nothing for an unknown name. The domain of weaveDNS may be left out.
    """
    from weave_cli.operations.dns import look_up_name

    addresses = look_up_name(name, read_settings())
    if not addresses:
        get_output().tell(
            f"weaveDNS does not know {name}; 'weave status dns' lists all names.", NoticeCode.NOTHING_TO_DO
        )
    text = "".join(f"{address}\n" for address in addresses)
    get_output().answer("Lookup", {"name": name, "addresses": list(addresses)}, text=text)
