"""Describes a busy container from its row in Docker's list, which needs no lock. No I/O."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from weave_cli.engine.container_values import (
    RunningContainer,
    is_wrapper,
    read_discovery_mounts,
    read_endpoints,
    read_row_name,
)

if TYPE_CHECKING:
    from weave_cli.engine.api_types import ContainerRow


def read_listed(row: ContainerRow) -> RunningContainer:
    """Parse the row of a running container. It lacks the PID, hostname, aliases, links and stop signal."""
    labels = row.get("Labels") or {}
    health = re.search(r"\((?:health: )?(starting|healthy|unhealthy|Paused)\)", row.get("Status") or "")
    ports = {f"{port['PrivatePort']}/{port['Type']}" for port in row.get("Ports") or ()}
    return RunningContainer(
        id=row["Id"],
        name=read_row_name(row),
        pid=0,
        network_mode=(row.get("HostConfig") or {}).get("NetworkMode") or "default",
        hostname="",
        domainname="",
        hosts_path="",
        is_proxied=is_wrapper((row.get("Command") or "").partition(" ")[0]),
        endpoints=read_endpoints(row),
        service=labels.get("com.docker.swarm.service.name") or "",
        compose_service=labels.get("com.docker.compose.service") or "",
        is_compose_hook="com.docker.compose.hook" in labels,
        health=health[1].lower() if health else "",
        image=row.get("Image") or "",
        created=datetime.fromtimestamp(row.get("Created") or 0, UTC).isoformat(),
        exposed_ports=tuple(sorted(ports)),
        discovery_mounts=read_discovery_mounts(row),
        labels=labels,
    )
