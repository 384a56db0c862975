"""Reads a host's discovery socket."""

from __future__ import annotations

import json
from typing import Any

from tests.lab.checks import until
from tests.lab.hosts import LabHost


def directory(network: str) -> str:
    return f"/var/lib/weave-discovery/{network}"


def list_command(network: str) -> str:
    return f"curl -sSf --unix-socket {directory(network)}/docker.sock http://localhost/containers/json"


def list_containers(host: LabHost, network: str) -> dict[str, Any]:
    """The listed containers by name."""
    return {row["Names"][0][1:]: row for row in json.loads(host.run(list_command(network)))}


def wait_for_containers(host: LabHost, network: str, *names: str) -> None:
    """Wait until exactly these containers are listed."""

    def matches() -> bool:
        listed = sorted(list_containers(host, network))
        assert listed == sorted(names), listed
        return True

    until(matches, 60, f"{host.name} lists {names}")
