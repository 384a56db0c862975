"""The job that repairs the host if a command is killed, or the power fails, while it replaces daemons.

Neither Docker nor systemd can switch several daemons atomically. So the command first starts this job, which
waits for the host lock and also starts at boot. A command that ends normally removes the job before it
releases the lock. The job is a container, or a unit if it must control services.
"""

from __future__ import annotations

from typing import Final

from weave_cli.base.names import image_name
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.container_copies import create_from_config
from weave_cli.deploy.resumer import make_job_config
from weave_cli.deploy.service_units import RECOVERY_UNIT, make_recovery_unit
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, docker_errors
from weave_cli.host.system import systemd

CONTAINER: Final = "weave-recovery"
_MODULE: Final = "weave_cli.cli.launch.recovery_main"


def exists(client: Docker) -> bool:
    return _has_unit() or _has_container(client)


def start_container(client: Docker, settings: Settings) -> None:
    if not _has_container(client):
        config = make_job_config(settings, image_name(), _MODULE, "recovery")
        config["HostConfig"]["RestartPolicy"] = {"Name": "always"}
        with docker_errors(f"create container {CONTAINER}"):
            create_from_config(client, config, CONTAINER)
    own_containers.start_container(client, CONTAINER, name=CONTAINER)


def start_service(settings: Settings) -> None:
    systemd.write_units({RECOVERY_UNIT: make_recovery_unit(_MODULE, settings.docker_socket)})
    systemd.control("enable", "--now", RECOVERY_UNIT)


def list_removals(client: Docker) -> list[PlannedAction]:
    unit = removal("file", str(systemd.UNITS / RECOVERY_UNIT))
    container = removal("container", CONTAINER)
    return [unit] * _has_unit() + [container] * _has_container(client)


def remove(client: Docker, *, is_caller: bool = False) -> None:
    """Remove the job. is_caller: this process is the job, which must outlive the removal of its unit."""
    if _has_unit():
        services.check_not_in_container()
        systemd.control("disable", "--no-reload", *([] if is_caller else ["--now"]), RECOVERY_UNIT)
        systemd.remove_units(RECOVERY_UNIT)
        systemd.control("daemon-reload")
    if _has_container(client):
        own_containers.remove_container(client, CONTAINER)


def _has_unit() -> bool:
    return systemd.read_unit(RECOVERY_UNIT) is not None


def _has_container(client: Docker) -> bool:
    container = lookup.find_our_container(client, CONTAINER)
    return container is not None and container.is_ours
