"""The run, start and restart commands."""

from __future__ import annotations

import click

from weave_cli.attach.hosts_file import parse_extra_host
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.arguments import list_option_values
from weave_cli.cli.framework.command import LOCAL, command
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.options import addresses_and_container, multicast_option
from weave_cli.cli.framework.output_options import emit_container, get_output
from weave_cli.cli.framework.suggestions import (
    complete_from,
    docker_run_arguments,
    running_containers,
    stopped_containers,
)
from weave_cli.net.addresses import check_assignable, split_address_specs


@command(
    "run",
    needs=Needs.NOTHING,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.option("--without-dns", is_flag=True, help="Do not use weaveDNS in the container")
@click.option("--with-dns", is_flag=True, hidden=True, help="Deprecated: this is the default")
@click.option("--no-rewrite-hosts", is_flag=True, help="Do not change the container's /etc/hosts")
@multicast_option
@click.argument(
    "arguments",
    nargs=-1,
    metavar="[ADDRESS]... DOCKER-RUN-ARGUMENT...",
    type=click.UNPROCESSED,
    shell_complete=docker_run_arguments,
)
def run(
    *,
    arguments: tuple[str, ...],
    without_dns: bool,
    with_dns: bool,
    no_rewrite_hosts: bool,
    no_multicast_route: bool,
) -> None:
    """Run a container in the background on the weave network.

    Prints the container ID. Put weave's options first, then addresses as for 'weave attach', then the
    arguments for 'docker run -d'. The container is killed if it cannot be attached.
    """
    if with_dns:
        get_output().notice("Warning: --with-dns is deprecated; it is on by default", NoticeCode.DEPRECATED)
    specs, docker_args = split_address_specs(arguments)
    check_assignable(specs)
    if not docker_args:
        raise click.UsageError("missing image")
    extra_hosts = tuple(map(parse_extra_host, list_option_values(docker_args, "--add-host")))
    settings = read_settings()
    if settings.docker_url.startswith("tcp://"):
        from weave_cli.deploy.proxy_bypass import bypass_proxy

        settings = bypass_proxy(settings)
    if not click.get_current_context().meta.get(LOCAL) and runs_remotely(Needs.HOST, settings):
        from weave_cli.cli.commands.docker_command import run_on_remote_host

        attach_args = [
            *arguments[: -len(docker_args)],
            *([] if no_rewrite_hosts else ["--rewrite-hosts"]),
            *(["--no-multicast-route"] if no_multicast_route else []),
            *(f"--add-host={host.name}:{host.address}" for host in extra_hosts),
        ]
        emit_container(run_on_remote_host(settings, docker_args, attach_args, without_dns=without_dns))
        return
    from weave_cli.cli.commands import run_actions

    run_actions.run(
        specs,
        docker_args,
        extra_hosts,
        without_dns=without_dns,
        no_rewrite_hosts=no_rewrite_hosts,
        no_multicast_route=no_multicast_route,
    )


@command("start")
@addresses_and_container(stopped_containers)
def start(*, arguments: tuple[str, ...]) -> None:
    """Start a stopped container and attach it to the network.

    Prints CONTAINER. ADDRESS is the same as for 'weave attach'. The container is killed if it cannot be
    attached.
    """
    from weave_cli.cli.commands import run_actions

    run_actions.start(arguments=arguments)


@command("restart")
@click.argument("container", shell_complete=complete_from(running_containers))
def restart(*, container: str) -> None:
    """Restart a container and keep its addresses.

    Prints CONTAINER, which must be running.
    """
    from weave_cli.cli.commands import run_actions

    run_actions.restart(container=container)
