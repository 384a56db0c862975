"""The commands run, start and restart."""

from __future__ import annotations

from collections.abc import Sequence

import click

from weave_cli.addresses import check_assignable, split_address_specs
from weave_cli.commands.command import LOCAL, command
from weave_cli.commands.location import Needs, runs_remotely
from weave_cli.commands.options import addresses_and_stopped, multicast_option, split_container
from weave_cli.commands.output_options import get_output
from weave_cli.commands.session import docker_session
from weave_cli.commands.suggestions import docker_run_words, one_of, running_containers
from weave_cli.error_codes import NoticeCode
from weave_cli.settings import Settings, read_settings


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
    shell_complete=docker_run_words,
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
        get_output().tell("Warning: --with-dns is deprecated; it is on by default", NoticeCode.DEPRECATED)
    specs, docker_arguments = split_address_specs(arguments)
    check_assignable(specs)
    context = click.get_current_context()
    if not docker_arguments:
        raise click.UsageError("missing image", context)
    settings = read_settings()
    if not context.meta.get(LOCAL) and runs_remotely(Needs.HOST, settings):
        addresses = arguments[: len(arguments) - len(docker_arguments)]
        # Arguments for 'weave attach' on the Docker host. docker itself runs here, where its files are.
        attaching = [
            *addresses,
            *([] if no_rewrite_hosts else ["--rewrite-hosts"]),
            *(["--no-multicast-route"] if no_multicast_route else []),
        ]
        _answer(_run_elsewhere(settings, docker_arguments, attaching, wants_resolver=not without_dns))
        return
    with docker_session() as (docker, settings, progress):
        from weave_cli.operations.attach import AttachOptions
        from weave_cli.operations.run import run as act

        options = AttachOptions(
            rewrites_hosts=not no_rewrite_hosts, wants_multicast_route=not no_multicast_route
        )
        container_id = act(
            docker, settings, specs, docker_arguments, options, progress, wants_resolver=not without_dns
        )
    _answer(container_id)


def _run_elsewhere(
    settings: Settings, docker_arguments: Sequence[str], attaching: Sequence[str], *, wants_resolver: bool
) -> str:
    from weave_cli.commands.remote import run_remotely
    from weave_cli.containers.client import open_docker
    from weave_cli.operations.run import run_for_remote_docker

    return run_for_remote_docker(
        open_docker(settings),
        settings,
        docker_arguments,
        attaching,
        lambda needs_host, arguments: run_remotely(
            settings, Needs.HOST if needs_host else Needs.ROUTER, arguments
        ),
        wants_resolver=wants_resolver,
    )


@command("start")
@addresses_and_stopped
def start(*, arguments: tuple[str, ...]) -> None:
    """Start a stopped container and attach it to the network.

    Prints the container's name. ADDRESS is the same as for 'weave attach'. The container is killed if it
    cannot be attached.
    """
    specs, container = split_container(arguments)
    with docker_session() as (docker, settings, progress):
        from weave_cli.operations.run import start as act

        act(docker, settings, container, specs, progress)
    _answer(container)


@command("restart")
@click.argument("container", shell_complete=one_of(running_containers))
def restart(*, container: str) -> None:
    """Restart a container and keep its addresses.

    Prints the container's name.
    """
    with docker_session() as (docker, settings, progress):
        from weave_cli.operations.run import restart as act

        act(docker, settings, container, progress)
    _answer(container)


def _answer(container: str) -> None:
    get_output().answer("Container", {"container": container}, text=f"{container}\n")
