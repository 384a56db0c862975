"""Enables discovery on a host, and reads its socket and doctor's findings about it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import list_problems


@contextmanager
def discovering(host: LabHost, network: str, options: str = "") -> Iterator[None]:
    """Enable discovery for a while, since a shared mesh would keep it for later tests."""
    host.run(f"weave discovery enable {options} {network}")
    try:
        yield
    finally:
        host.sh(f"weave discovery disable {network}")


def list_codes(host: LabHost) -> set[str]:
    """The codes of doctor's failures, and of its warnings about discovery."""
    return {problem.partition(":")[0] for problem in list_problems(host, "discovery")}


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
