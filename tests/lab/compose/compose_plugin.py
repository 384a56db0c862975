"""Compose 5 and Compose 2, which Debian 12 does not have."""

from __future__ import annotations

from typing import Final

from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import LabHost
from tests.lab.needs import CACHE

#: The version that Debian 13 has.
DEBIAN_13: Final = "2.26.1"


def install(host: LabHost, version: str = "5") -> None:
    """Make `docker compose` work on the host until its next boot."""
    program = conda_forge.prepare(f"docker-compose={version}", CACHE / f"compose-{version}/docker-compose")
    host.run(f"mkdir -p $DOCKER_CONFIG/cli-plugins && ln -sf {program} $DOCKER_CONFIG/cli-plugins/")
