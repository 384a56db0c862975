"""Runs, starts and restarts containers, and attaches them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from weave_cli.attach.container import AttachOptions, OnFailure, attach
from weave_cli.attach.dns import make_dns_arguments
from weave_cli.attach.hosts_file import ExtraHost
from weave_cli.base.interrupts import FINISHED, Interrupted, undoing, uninterruptible
from weave_cli.base.settings import Settings
from weave_cli.cli.commands.docker_command import docker_run
from weave_cli.cli.framework.options import split_container
from weave_cli.cli.framework.output_options import emit_container
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy import own_containers
from weave_cli.deploy.config.stored_limit import refuse_if_limited
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import NotRunningError
from weave_cli.host.devices.guest import read_guest
from weave_cli.host.netlink.netns import is_in_our_namespace
from weave_cli.local.router_call import wait_for_router
from weave_cli.net.addresses import AddressSpec, Fixed, check_assignable


@contextmanager
def attaching_session() -> Iterator[tuple[Docker, Settings, Progress]]:
    """Open a Docker session, and wait for a router that is just starting."""
    with docker_session() as (docker, settings, progress):
        wait_for_router(settings)
        yield docker, settings, progress


def run(
    specs: Sequence[AddressSpec],
    docker_args: Sequence[str],
    extra_hosts: tuple[ExtraHost, ...],
    *,
    without_dns: bool,
    no_rewrite_hosts: bool,
    no_multicast_route: bool,
) -> None:
    with attaching_session() as (docker, settings, progress):
        refuse_if_limited()
        options = AttachOptions(
            rewrites_hosts=not no_rewrite_hosts,
            wants_multicast_route=not no_multicast_route,
            extra_hosts=extra_hosts,
            on_failure=OnFailure.KILL,
        )
        dns = "" if without_dns else make_dns_arguments(docker_args, settings, progress)
        with (
            docker_run(docker, settings, [*dns.split(), *docker_args]) as container_id,
            explaining_early_exit(container_id),
        ):
            attach(docker, settings, container_id, specs, options, progress)
    emit_container(container_id)


def start(*, arguments: tuple[str, ...]) -> None:
    specs, container = split_container(arguments)
    with attaching_session() as (docker, settings, progress):
        refuse_if_limited()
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
    emit_container(container)


def restart(*, container: str) -> None:
    with attaching_session() as (docker, settings, progress):
        pid = lookup.get_running(docker, container).pid
        cidrs = None if is_in_our_namespace(pid) else read_guest(pid)
        specs = tuple(map(Fixed, cidrs or ()))
        options = AttachOptions(on_failure=OnFailure.KILL)
        check_assignable(specs)
        with uninterruptible(FINISHED):
            own_containers.restart_container(docker, container)
            if specs:
                with explaining_early_exit(container):
                    attach(docker, settings, container, specs, options, progress)
    emit_container(container)


@contextmanager
def explaining_early_exit(name: str) -> Iterator[None]:
    """Report that a container exited right after starting, without advising to start it again."""
    try:
        yield
    except NotRunningError as error:
        raise NotRunningError(
            f"{name} container exited immediately after starting.", hint=f"See 'docker logs {name}'."
        ) from error
