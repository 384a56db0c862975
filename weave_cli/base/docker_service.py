"""How this host's Docker is configured and restarted, for hints. A snap differs from all other packages."""

from __future__ import annotations

import os
from typing import Final, NamedTuple

from weave_cli.base.fixes import Fix, decide
from weave_cli.base.host_files import on_host, real_host_path


class DockerService(NamedTuple):
    config_file: str
    start: str
    restart: str


PACKAGE: Final = DockerService(
    "/etc/docker/daemon.json", "systemctl start docker", "systemctl restart docker"
)
SNAP: Final = DockerService(
    "/var/snap/docker/current/config/daemon.json", "snap start docker", "snap restart docker"
)

#: Advice that stops containers without knowing them says what that costs.
STOP_EFFECT: Final = "which deletes those that were run with --rm"
RESTART_COST: Final = f"Without live-restore, restarting Docker stops all containers, {STOP_EFFECT}"

_PACKAGED_DOCKERD: Final = ("/usr/bin/dockerd", "/usr/sbin/dockerd", "/usr/local/bin/dockerd")


def find_docker_service() -> DockerService:
    """Decide by the installed files, because Docker may be down."""
    return SNAP if _exists(SNAP.config_file) and not any(map(_exists, _PACKAGED_DOCKERD)) else PACKAGE


def advise_on_docker_restart(*, after: str = "", effect: str = "", when: str = "To go ahead") -> Fix:
    """after: a command that must succeed first. effect: what that command changes."""
    cost = ". ".join(filter(None, (effect, RESTART_COST)))
    return decide(cost, " && ".join(filter(None, (after, find_docker_service().restart))), when=when)


def _exists(path: str) -> bool:
    return os.path.exists(on_host(real_host_path(path)))
