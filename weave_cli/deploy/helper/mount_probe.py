"""Tries an optional mount in a container of its own, because a refusal would keep a daemon from starting."""

from __future__ import annotations

import logging
import secrets
from contextlib import suppress

from docker.types import LogConfig

from weave_cli.base.constants import COMPONENT_LABEL, image_name
from weave_cli.base.errors import DockerError
from weave_cli.deploy.own_containers import PROBE_PREFIX, make_labels, remove_container, start_container
from weave_cli.deploy.specs import Mount
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.lookup import list_container_rows

log = logging.getLogger(__name__)


def can_mount(client: Docker, mount: Mount) -> bool:
    """Return whether Docker and the kernel allow the mount. Raises DockerError if Docker does not respond."""
    try:
        container_id = _create_probe(client, mount)
        try:
            start_container(client, container_id, name=container_id)
        finally:
            remove_container(client, container_id)
    except QueryError as error:
        log.debug("cannot mount %s: %s", mount.source, error)
        return False
    return True


def remove_lost_probes(client: Docker) -> None:
    """Remove the containers of interrupted commands, which would keep an old image in use."""
    with suppress(DockerError):  # the next change tries again
        for row in list_container_rows(client, all=True, filters={"label": f"{COMPONENT_LABEL}=helper"}):
            if read_row_name(row).startswith(PROBE_PREFIX):
                remove_container(client, row["Id"])


def _create_probe(client: Docker, mount: Mount) -> str:
    with docker_errors(f"create a container that mounts {mount.source}"):
        host_config = client.api.create_host_config(
            auto_remove=True,
            network_mode="host",
            userns_mode="host",
            security_opt=["label=disable"],
            cap_drop=["ALL"],
            binds=[str(mount)],
            log_config=LogConfig(type=LogConfig.types.NONE),
        )
        response = client.api.create_container(
            image_name(),
            command=["python", "--version"],
            name=f"{PROBE_PREFIX}{secrets.token_hex(6)}",
            labels=make_labels("helper"),
            environment={"WEAVE_CIDR": "none"},
            host_config=host_config,
        )
    return str(response["Id"])
