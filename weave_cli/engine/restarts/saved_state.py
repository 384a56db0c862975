"""Reads what Docker saves about a container, but does not show in its API, or not while it is busy."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

from weave_cli.base.host_files import HOST_FILES, on_host, read_small_file
from weave_cli.base.json_values import Json, JsonError
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import RunningContainer, read_running

STATE_FILE: Final = "config.v2.json"
_HOST_CONFIG_FILE: Final = "hostconfig.json"


def find_containers_directory(client: Docker) -> Path:
    """Return the path at which this process sees Docker's directory of containers, if it has access."""
    directory = f"{client.facts.root_directory}/containers"
    return Path(f"{HOST_FILES}{directory}") if HOST_FILES.is_dir() else on_host(directory)


def read_port_bindings(directory: Path) -> list[tuple[str, str]]:
    """Return the host's address and port of each `-p`. directory: that of the container."""
    try:
        bindings = Json.parse(read_small_file(directory / _HOST_CONFIG_FILE))["PortBindings"]
        rows = (row for each in bindings.table().values() if not each.is_null for row in each.elements())
        return [(row["HostIp"].text(), row["HostPort"].text()) for row in rows]
    except (OSError, JsonError):  # it has been removed, or has no bindings
        return []


def read_saved_container(client: Docker, container_id: str) -> RunningContainer | None:
    """Describe a running container, except for its health, without its lock; None if that fails."""
    directory = find_containers_directory(client) / container_id
    try:
        saved, host_config = (
            json.loads(read_small_file(directory / name)) for name in (STATE_FILE, _HOST_CONFIG_FILE)
        )
        state = {"Pid": saved["State"]["Pid"]}
        details: Any = saved | {"Id": container_id, "State": state, "HostConfig": host_config}
        return read_running(details)
    except (OSError, ValueError, KeyError, TypeError, AttributeError):  # the format is not documented
        return None


def read_fixed_mac(client: Docker, container_id: str, network: str) -> str:
    """Return the MAC address that was set for one network; empty if there is none, or it cannot be read.

    Docker 25 and later keep one for each network. The API shows only that of the first as a setting.
    """
    path = find_containers_directory(client) / container_id / STATE_FILE
    try:
        networks = Json.parse(read_small_file(path))["NetworkSettings"]["Networks"]
        return networks[network]["DesiredMacAddress"].text()
    except (OSError, JsonError):
        return ""
