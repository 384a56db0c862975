"""Program of the container that `weave stop` leaves: see containers/resumer.py."""

from __future__ import annotations

import sys

from weave_cli.attach.name_transfer import discard_names
from weave_cli.base.errors import WeaveError
from weave_cli.base.lock import host_lock
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.launch.swarm_plugin import enable_managed_plugin
from weave_cli.cli.output.console import tell_problem
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.own_containers import remove_container
from weave_cli.deploy.plugin_fallback import install_failfast_spec
from weave_cli.deploy.plugin_sockets import remove_dead_sockets
from weave_cli.deploy.resumer import find_copied_image, read_record, start_copy
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, docker_errors, open_docker


def resume(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Start what ran before, then remove this container, which ends this process."""
    name = settings.router_container
    own = lookup.get_container_id(client, name)
    copies = [(copy, find_copied_image(client, copy)) for copy in read_record()]
    with host_lock(reporter):
        with docker_errors(f"rename container {name}"):
            client.api.rename(own, f"{name}-resumer")
        install_failfast_spec(reporter)
        remove_dead_sockets()
        discard_names()  # they would be out of date at the next launch
        for copy, image in copies:
            start_copy(client, copy, image)
        if settings.wants_plugin:
            enable_managed_plugin(client, reporter)
        remove_container(client, own)


def main() -> int:
    settings = read_settings()
    try:
        with Progress() as progress:
            resume(open_docker(settings), settings, progress)
    except WeaveError as error:
        tell_problem(error)
        return error.exit_status
    return 0


if __name__ == "__main__":
    sys.exit(main())
