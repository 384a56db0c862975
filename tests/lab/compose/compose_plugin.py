"""Compose 5, which Debian 12 does not have."""

from __future__ import annotations

from tests.lab import conda_forge
from tests.lab.hosts import LabHost
from tests.lab.needs import CACHE


def install(host: LabHost) -> None:
    """Make `docker compose` work on the host until its next boot."""
    program = conda_forge.prepare("docker-compose=5", CACHE / "compose-5/docker-compose")
    host.run(f"mkdir -p $DOCKER_CONFIG/cli-plugins && ln -sf {program} $DOCKER_CONFIG/cli-plugins/")
