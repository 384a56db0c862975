"""Decide whether a Docker host can run an image that is built from this machine's programs."""

from __future__ import annotations

import platform
import sysconfig
from contextlib import suppress
from typing import Final

from docker.errors import APIError

from weave_cli.base.settings import Settings
from weave_cli.engine.connection.client import docker_api

#: Kernel machine names -> Docker architecture names.
_ARCHITECTURES: Final = {
    "x86_64": "amd64", "aarch64": "arm64", "i686": "386", "armv7l": "arm", "armv6l": "arm",
}  # fmt: skip


def find_foreign_architecture(settings: Settings) -> str | None:
    """Return Docker's architecture if it differs from this machine's. Raises DockerError."""
    engine = ""  # an authorization plugin may refuse the query
    with docker_api(settings, "query the Docker engine") as api, suppress(APIError):
        engine = str(api.version().get("Arch") or "")
    # Python's differs from the kernel's under linux32, and on a 32-bit system with a 64-bit kernel.
    machines = platform.machine(), str(sysconfig.get_config_var("HOST_GNU_TYPE")).partition("-")[0]
    return None if engine in ("", *(_ARCHITECTURES.get(name, name) for name in machines)) else engine
