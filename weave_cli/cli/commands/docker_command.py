"""Runs the user's docker command, which parses the options of `docker run`."""

from __future__ import annotations

import subprocess
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from weave_cli.base.constants import RUN_LABEL
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.interrupts import Interrupted, undoing, undone_by, uninterruptible
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.remote import run_remotely
from weave_cli.deploy.own_containers import kill_container, remove_container
from weave_cli.engine.connection.client import Docker, open_docker
from weave_cli.engine.lookup import list_container_rows
from weave_cli.net.addresses import is_address_spec

_PROGRAM: Final = "docker"
_GRACE_S: Final = 1.0


class DockerCommandError(DockerError):
    """The docker command failed, and has already printed the reason on stderr."""

    def __init__(self, subcommand: str, status: int) -> None:
        super().__init__(f"docker {subcommand} failed with status {status}", code=Code.DOCKER_COMMAND)
        self.exit_status = status


def new_run_label() -> str:
    """Return a unique label, to find the container before its name or ID is known."""
    return f"{RUN_LABEL}={uuid.uuid4().hex}"


def run_detached(arguments: Sequence[str], *, label: str, options: Sequence[str] = ()) -> str:
    """Run `docker OPTIONS run -d ARGUMENTS` and return the container's ID. Its messages go to stderr.

    An interrupt may leave a container with this label. Raises DockerCommandError with the exit status, and
    DockerError if there is no docker command.
    """
    command = [_PROGRAM, *options, "run", f"--label={label}", "--detach", *arguments]
    process: subprocess.Popen[str] | None = None
    try:
        # An interrupt during Popen would leave an untracked process.
        with uninterruptible():
            # A separate session keeps Ctrl-C from reaching it.
            process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True)
        output, _ = process.communicate()
    except OSError as error:
        raise DockerError(
            f"cannot run {_PROGRAM}: {error.strerror}",
            hint="Install the Docker CLI.",
            code=Code.DOCKER_COMMAND,
        ) from error
    except BaseException as error:
        if process is not None:
            with undoing(error):
                _stop_process(process)
        raise
    if process.returncode != 0:
        raise DockerCommandError("run", process.returncode)
    return output.strip()


@contextmanager
def removed_on_interrupt(client: Docker, label: str) -> Iterator[None]:
    """Remove containers with this label if an interrupt occurs."""
    try:
        yield
    except (Interrupted, KeyboardInterrupt) as error:
        with undoing(error):
            for row in list_container_rows(client, all=True, filters={"label": label}):
                remove_container(client, row["Id"])
        raise


def _stop_process(process: subprocess.Popen[str]) -> None:
    """End an interrupted docker command.

    Let docker finish, because the daemon completes a create without its client; cancel a slow pull.
    """
    try:
        process.communicate(timeout=_GRACE_S)
    except subprocess.TimeoutExpired:
        process.terminate()
        process.communicate()


def run_on_remote_host(
    settings: Settings, docker_args: Sequence[str], attach_args: Sequence[str], *, without_dns: bool
) -> str:
    """Run `docker run` locally, where its files are, and `weave attach` on the Docker host."""
    docker = open_docker(settings)
    dns = "" if without_dns else run_remotely(settings, Needs.ROUTER, ["dns-args", *docker_args])
    with docker_run(docker, settings, [*dns.split(), *docker_args]) as container_id:
        # The remote command may not have run at all.
        with undone_by(partial(kill_container, docker, container_id)):
            run_remotely(settings, Needs.HOST, ["attach", *attach_args, "--or-die", container_id])
    return container_id


@contextmanager
def docker_run(docker: Docker, settings: Settings, docker_args: Sequence[str]) -> Iterator[str]:
    """Run `docker run -d`, and yield the ID of the container. An interrupt removes it."""
    # WEAVE_CIDR=none tells the proxy to leave the container alone.
    arguments = ["--env=WEAVE_CIDR=none", *docker_args]
    label = new_run_label()
    with removed_on_interrupt(docker, label):
        try:
            container_id = run_detached(arguments, label=label, options=settings.client_arguments)
        except DockerCommandError as error:
            # Docker treats an address after its options as the image name, and its error does not say so.
            if misplaced := next(filter(is_address_spec, docker_args), None):
                error.hint = f"Addresses for the container come first: weave run {misplaced} ..."
            raise
        yield container_id
