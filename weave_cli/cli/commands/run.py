"""The run, start and restart commands."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

import click

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.interrupts import FINISHED, Interrupted, undoing, undone_by, uninterruptible
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.commands.attach import explaining_early_exit
from weave_cli.cli.framework.arguments import list_option_values
from weave_cli.cli.framework.command import LOCAL, command
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.options import addresses_and_container, multicast_option, split_container
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.framework.suggestions import (
    complete_from,
    docker_run_arguments,
    running_containers,
    stopped_containers,
)
from weave_cli.net.addresses import Fixed, check_assignable, is_address_spec, split_address_specs

if TYPE_CHECKING:
    from weave_cli.engine.client import Docker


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
    from weave_cli.attach.hosts_file import parse_extra_host

    if with_dns:
        get_output().notice("Warning: --with-dns is deprecated; it is on by default", NoticeCode.DEPRECATED)
    specs, docker_args = split_address_specs(arguments)
    check_assignable(specs)
    if not docker_args:
        raise click.UsageError("missing image")
    extra_hosts = tuple(map(parse_extra_host, list_option_values(docker_args, "--add-host")))
    settings = read_settings()
    if not click.get_current_context().meta.get(LOCAL) and runs_remotely(Needs.HOST, settings):
        attach_args = [
            *arguments[: -len(docker_args)],
            *([] if no_rewrite_hosts else ["--rewrite-hosts"]),
            *(["--no-multicast-route"] if no_multicast_route else []),
            *(f"--add-host={host.name}:{host.address}" for host in extra_hosts),
        ]
        _emit_container(_run_on_remote_host(settings, docker_args, attach_args, without_dns=without_dns))
        return
    with docker_session() as (docker, settings, progress):
        from weave_cli.attach.container import AttachOptions, OnFailure, attach
        from weave_cli.attach.dns import make_dns_arguments

        options = AttachOptions(
            rewrites_hosts=not no_rewrite_hosts,
            wants_multicast_route=not no_multicast_route,
            extra_hosts=extra_hosts,
            on_failure=OnFailure.KILL,
        )
        dns = "" if without_dns else make_dns_arguments(docker_args, settings, progress)
        with (
            _docker_run(docker, settings, [*dns.split(), *docker_args]) as container_id,
            explaining_early_exit(container_id),
        ):
            attach(docker, settings, container_id, specs, options, progress)
    _emit_container(container_id)


def _run_on_remote_host(
    settings: Settings, docker_args: Sequence[str], attach_args: Sequence[str], *, without_dns: bool
) -> str:
    """Run `docker run` locally, where its files are, and `weave attach` on the Docker host."""
    from weave_cli.cli.framework.remote import run_remotely
    from weave_cli.deploy.own_containers import kill_container
    from weave_cli.engine.client import open_docker

    docker = open_docker(settings)
    dns = "" if without_dns else run_remotely(settings, Needs.ROUTER, ["dns-args", *docker_args])
    with _docker_run(docker, settings, [*dns.split(), *docker_args]) as container_id:
        # The remote command may not have run at all.
        with undone_by(partial(kill_container, docker, container_id)):
            run_remotely(settings, Needs.HOST, ["attach", *attach_args, "--or-die", container_id])
    return container_id


@contextmanager
def _docker_run(docker: Docker, settings: Settings, docker_args: Sequence[str]) -> Iterator[str]:
    """Run `docker run -d`, and yield the ID of the container. An interrupt removes it."""
    from weave_cli.cli.commands import docker_command

    # WEAVE_CIDR=none tells the proxy to leave the container alone.
    arguments, label = ["--env=WEAVE_CIDR=none", *docker_args], docker_command.new_run_label()
    with docker_command.removed_on_interrupt(docker, label):
        try:
            container_id = docker_command.run_detached(
                arguments, label=label, options=settings.client_arguments
            )
        except docker_command.DockerCommandError as error:
            # Docker treats an address after its options as the image name, and its error does not say so.
            if misplaced := next(filter(is_address_spec, docker_args), None):
                error.hint = f"Addresses for the container come first: weave run {misplaced} ..."
            raise
        yield container_id


@command("start")
@addresses_and_container(stopped_containers)
def start(*, arguments: tuple[str, ...]) -> None:
    """Start a stopped container and attach it to the network.

    Prints the container's name. ADDRESS is the same as for 'weave attach'. The container is killed if it
    cannot be attached.
    """
    specs, container = split_container(arguments)
    with docker_session() as (docker, settings, progress):
        from weave_cli.attach.container import AttachOptions, attach
        from weave_cli.deploy import own_containers
        from weave_cli.engine import lookup

        check_assignable(specs)
        container_id = lookup.get_container_id(docker, container)
        was_running = lookup.find_running(docker, container_id) is not None
        try:
            with uninterruptible():
                own_containers.start_container(docker, container_id, name=container)
            with explaining_early_exit(container):
                attach(docker, settings, container, specs, AttachOptions(), progress)
        except BaseException as error:
            # Kill it, as the original script did, unless it was already running and we were interrupted.
            with undoing(error):
                if not (was_running and isinstance(error, Interrupted)):
                    own_containers.kill_container(docker, container_id)
            raise
    _emit_container(container)


@command("restart")
@click.argument("container", shell_complete=complete_from(running_containers))
def restart(*, container: str) -> None:
    """Restart a container and keep its addresses.

    Prints the container's name.
    """
    with docker_session() as (docker, settings, progress):
        from weave_cli.attach.container import AttachOptions, OnFailure, attach
        from weave_cli.deploy import own_containers
        from weave_cli.engine import lookup
        from weave_cli.host.devices.guest import read_guest
        from weave_cli.host.netlink.netns import is_in_our_namespace

        pid = lookup.get_running(docker, container).pid
        cidrs = None if is_in_our_namespace(pid) else read_guest(pid)
        specs, options = tuple(map(Fixed, cidrs or ())), AttachOptions(on_failure=OnFailure.KILL)
        check_assignable(specs)
        with uninterruptible(FINISHED):
            own_containers.restart_container(docker, container)
            if specs:
                with explaining_early_exit(container):
                    attach(docker, settings, container, specs, options, progress)
    _emit_container(container)


def _emit_container(container: str) -> None:
    get_output().emit("Container", {"container": container}, text=f"{container}\n")
