"""The job that repairs the host if a command is killed, or the power fails, while it replaces daemons.

Neither Docker nor systemd can switch several daemons atomically. So the command first starts this job, which
waits for the host lock and also starts at boot. A command that ends normally removes the job before it
releases the lock. The job is a container, or a unit if it must control services.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Final

from weave_cli.base.constants import image_name
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.container_copies import create_from_config
from weave_cli.deploy.helper.resume_container import make_job_config
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import RECOVERY_UNIT, make_recovery_unit
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.container_values import OurContainer
from weave_cli.host.system import systemd

CONTAINER: Final = "weave-recovery"
#: A unit outlives an upgrade of the package, so this module must not move.
_MODULE: Final = "weave_cli.cli.launch.recovery_main"


def exists(client: Docker) -> bool:
    return _has_unit() or _find_container(client) is not None


def start(client: Docker, settings: Settings, *, as_service: bool) -> None:
    if as_service:
        services.check_name(RECOVERY_UNIT)
        systemd.write_units({RECOVERY_UNIT: make_recovery_unit((_MODULE,), settings.docker_socket)})
        systemd.control("enable", "--now", RECOVERY_UNIT)
        return
    if not _find_container(client):
        config = make_job_config(settings, image_name(), _MODULE, "recovery")
        config["HostConfig"]["RestartPolicy"] = {"Name": "always"}
        with docker_errors(f"create container {CONTAINER}"):
            create_from_config(client, config, CONTAINER)
    own_containers.start_container(client, CONTAINER, name=CONTAINER)


def list_removals(client: Docker) -> Iterator[PlannedAction]:
    if _has_unit():
        yield removal("file", str(systemd.UNITS / RECOVERY_UNIT))
    if _find_container(client):
        yield removal("container", CONTAINER)


def remove(client: Docker) -> None:
    if _has_unit():
        services.check_not_in_container()
        # The job itself must outlive the removal of its unit.
        is_caller = systemd.read_properties(RECOVERY_UNIT, "MainPID").get("MainPID") == str(os.getpid())
        systemd.control("disable", "--no-reload", *([] if is_caller else ["--now"]), RECOVERY_UNIT)
        systemd.remove_units(RECOVERY_UNIT)
        systemd.control("daemon-reload")
    if _find_container(client):
        own_containers.remove_container(client, CONTAINER)


def _has_unit() -> bool:
    return services.read_unit(RECOVERY_UNIT) is not None


def _find_container(client: Docker) -> OurContainer | None:
    container = lookup.find_our_container(client, CONTAINER)
    return container if container and container.is_ours else None
