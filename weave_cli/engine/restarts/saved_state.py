"""Reads what Docker saves about a container, but does not show in its API."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.base.host_files import HOST_FILES, on_host, read_small_file
from weave_cli.base.json_values import Json, JsonError
from weave_cli.engine.connection.client import Docker

STATE_FILE: Final = "config.v2.json"


def find_containers_directory(client: Docker) -> Path:
    """Return the path at which this process sees Docker's directory of containers, if it has access."""
    directory = f"{client.facts.root_directory}/containers"
    return Path(f"{HOST_FILES}{directory}") if HOST_FILES.is_dir() else on_host(directory)


def read_port_bindings(directory: Path) -> list[tuple[str, str]]:
    """Return the host's address and port of each `-p`. directory: that of the container."""
    try:
        bindings = Json.parse(read_small_file(directory / "hostconfig.json"))["PortBindings"]
        rows = (row for each in bindings.table().values() if not each.is_null for row in each.elements())
        return [(row["HostIp"].text(), row["HostPort"].text()) for row in rows]
    except (OSError, JsonError):  # it has been removed, or has no bindings
        return []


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
