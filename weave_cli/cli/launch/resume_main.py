"""Entry point of the container that `weave stop` leaves: see deploy/resumer.py."""

from __future__ import annotations

import sys

from weave_cli.base.errors import WeaveError
from weave_cli.base.interrupts import undone_by
from weave_cli.base.lock import host_lock
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.container_copies import ContainerCopy, find_copied_image, start_copy
from weave_cli.deploy.launch_options import LaunchOptions
from weave_cli.deploy.own_containers import remove_container, rename_container
from weave_cli.deploy.resumer import ACTIVE_SUFFIX, put_back, read_record
from weave_cli.deploy.state_files import using_state
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, open_docker
from weave_cli.lifecycle.change import prepare_relaunch
from weave_cli.lifecycle.executor import Session
from weave_cli.lifecycle.local_host import LOCAL_HOST, Host
from weave_cli.lifecycle.operations.swarm_plugin import enable_managed_plugin


def resume(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> None:
    """Start the stopped daemons, then remove this container, which ends this process."""
    name = settings.router_container
    own_id = lookup.get_container_id(client, name)
    copies = [(copy, find_copied_image(client, copy)) for copy in read_record()]

    with host_lock(reporter):
        rename_container(client, name, name + ACTIVE_SUFFIX)
        with undone_by(lambda: put_back(client, settings)):
            if copies:
                _start_other_build(client, host, settings, reporter, copies)
            else:
                prepare_relaunch(Session(client, host, settings, reporter), LaunchOptions()).apply()
        remove_container(client, own_id)


def _start_other_build(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    copies: list[tuple[ContainerCopy, str]],
) -> None:
    host.install_failfast_spec(reporter)
    host.remove_dead_sockets()
    host.discard_saved_names()  # they would be out of date at the next launch
    with using_state(client, settings, reporter):
        for copy, image in copies:
            start_copy(client, copy, image)
    enable_managed_plugin(client, reporter)


def main() -> int:
    settings = read_settings()
    try:
        with Progress() as progress:
            resume(open_docker(settings), LOCAL_HOST, settings, progress)
    except WeaveError as error:
        print_error(error)
        return error.exit_status
    return 0


if __name__ == "__main__":
    sys.exit(main())
