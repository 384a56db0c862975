"""The dns-args, docker-bridge-ip, dns-add, dns-remove and dns-lookup commands."""

from __future__ import annotations

import click

from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.suggestions import (
    complete_from,
    ips_then_container,
    known_names,
    qualified_names,
)


@command(
    "dns-args",
    needs=Needs.ROUTER,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.argument("arguments", nargs=-1, metavar="[DOCKER-RUN-ARGUMENT]...", type=click.UNPROCESSED)
def dns_args(*, arguments: tuple[str, ...]) -> None:
    """Print the 'docker run' options that enable weaveDNS.

    A container needs these options to resolve names on other hosts, except with 'weave dns-default enable',
    'weave run' or the proxy.

    You can repeat arguments of your 'docker run' after the command. For example, 'weave dns-args --name web'
    also prints --hostname=web.weave.local. It does not print the arguments that you gave.

    On a host with --only-networks, a container on another host resolves only by its full name, such as
    db.edge.weave.local.

    The output has no final newline. It is empty if weaveDNS is disabled.
    """
    # This command is part of each `docker run`, so it must not load the Docker SDK.
    from weave_cli.attach.dns import make_dns_arguments
    from weave_cli.cli.output.progress import Progress

    output = get_output()
    settings = read_settings()
    if "--without-dns" not in arguments:
        _warn_if_router_hangs(settings)
    with Progress(output.notice) as progress:
        text = make_dns_arguments(arguments, settings, progress)
    output.emit("DockerArguments", {"arguments": text.split()}, text=text)


@command("docker-bridge-ip", needs=Needs.ROUTER, hidden=True)
def docker_bridge_ip() -> None:
    """Print the address of weaveDNS, by default that of Docker's bridge, without a newline."""
    from weave_cli.attach.dns import get_dns_address

    settings = read_settings()
    _warn_if_router_hangs(settings)
    address = get_dns_address(settings)
    get_output().emit("BridgeAddress", {"address": address}, text=address)


def _warn_if_router_hangs(settings: Settings) -> None:
    """Warn as soon as `weave status` would fail.

    The command then waits: if it failed, `docker run $(weave dns-args)` would go on without weaveDNS.
    """
    from weave_cli.router_api.sync import STATUS_TIMEOUT_S, RouterClient, RouterHangsError

    try:
        RouterClient(settings.http_address, timeout_s=STATUS_TIMEOUT_S).find_domain()
    except RouterHangsError as error:
        get_output().notice(f"WARNING: {error.message}. Waiting for it; 'weave status' shows the remedy.")
    except RouterError:
        pass


_addresses_and_container = click.argument(
    "arguments", nargs=-1, metavar="[ADDRESS]... [CONTAINER]", shell_complete=ips_then_container
)


@command("dns-add")
@click.option("-h", "fqdn", metavar="FQDN", help="Name to add (default: the container's hostname)")
@_addresses_and_container
def dns_add(*, arguments: tuple[str, ...], fqdn: str | None) -> int:
    """Add a name to weaveDNS.

    The name points to each ADDRESS, by default to CONTAINER's weave addresses. It is removed when the
    container stops; without CONTAINER, it stays until 'weave dns-remove'.
    """
    from weave_cli.cli.commands import dns_actions

    return dns_actions.dns_add(arguments=arguments, fqdn=fqdn)


@command("dns-remove")
@click.option(
    "-h",
    "fqdn",
    metavar="FQDN",
    shell_complete=complete_from(qualified_names),
    help="Name to remove (default: all of CONTAINER's)",
)
@_addresses_and_container
def dns_remove(*, arguments: tuple[str, ...], fqdn: str | None) -> None:
    """Remove names from weaveDNS.

    Use the same arguments as for 'weave dns-add'.
    """
    from weave_cli.cli.commands import dns_actions

    dns_actions.dns_remove(arguments=arguments, fqdn=fqdn)


@command("dns-lookup", needs=Needs.ROUTER)
@click.argument("name", shell_complete=complete_from(known_names))
def dns_lookup(*, name: str) -> None:
    """Look up a name in weaveDNS.

    Prints one address per line, and nothing for an unknown name. The weaveDNS domain may be omitted.
    """
    from weave_cli.cli.commands import dns_actions

    dns_actions.dns_lookup(name=name)
