"""The attach and detach commands."""

from __future__ import annotations

from contextlib import nullcontext

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import addresses_and_container, multicast_option, split_container
from weave_cli.cli.framework.output_options import dry_run_option, emit_addresses, print_dry_run
from weave_cli.cli.framework.suggestions import running_containers


@command("attach")
@click.option("--rewrite-hosts", is_flag=True, help="Write addresses and name to its /etc/hosts")
@click.option(
    "--add-host",
    multiple=True,
    metavar="NAME:ADDRESS",
    help="Extra line for the rewritten /etc/hosts; repeatable",
)
@multicast_option
@click.option("--without-dns", is_flag=True, help="Do not add its name to weaveDNS")
@click.option("--or-die", is_flag=True, hidden=True, help="Kill the container if attaching fails")
@click.option("--or-kill", is_flag=True, hidden=True, help="Kill the container's process if attaching fails")
@addresses_and_container(running_containers)
def attach_command(
    *,
    arguments: tuple[str, ...],
    rewrite_hosts: bool,
    add_host: tuple[str, ...],
    no_multicast_route: bool,
    without_dns: bool,
    or_die: bool,
    or_kill: bool,
) -> None:
    """Attach a running container to the weave network.

    Prints the addresses. ADDRESS is one of: a CIDR such as 10.2.1.1/24; net:10.2.1.0/24 for a free address
    in that subnet; net:default (the default) for a free address in the default subnet. A container can have
    several addresses.
    """
    from weave_cli.attach.container import AttachOptions, OnFailure, attach
    from weave_cli.attach.hosts_file import parse_extra_host
    from weave_cli.cli.commands.run_actions import attaching_session, explaining_early_exit

    specs, container = split_container(arguments)
    with attaching_session() as (docker, settings, progress):
        options = AttachOptions(
            rewrites_hosts=rewrite_hosts,
            extra_hosts=tuple(map(parse_extra_host, add_host)),
            wants_multicast_route=not no_multicast_route,
            wants_dns=not without_dns,
            on_failure=(OnFailure.KILL if or_die else OnFailure.KILL_PROCESS if or_kill else OnFailure.LEAVE),
        )
        # --or-die comes from a 'weave run' on another machine, which has just started the container.
        with explaining_early_exit(container) if or_die else nullcontext():
            cidrs = attach(docker, settings, container, specs, options, progress)
    emit_addresses(cidrs)


@command("detach")
@dry_run_option
@addresses_and_container(running_containers)
def detach_command(*, arguments: tuple[str, ...], dry_run: bool) -> None:
    """Remove weave addresses from a running container.

    Prints the addresses. Use the same ADDRESS as for 'weave attach'. Removing the last address also removes
    the container's weave interface.
    """
    from weave_cli.attach.container import detach
    from weave_cli.cli.commands.dry_run import plan_detach
    from weave_cli.cli.commands.run_actions import attaching_session

    specs, container = split_container(arguments)
    with attaching_session() as (docker, settings, progress):
        if dry_run:
            print_dry_run(plan_detach(docker, settings, container, specs))
            return
        cidrs = detach(docker, settings, container, specs, progress)
    emit_addresses(cidrs)
