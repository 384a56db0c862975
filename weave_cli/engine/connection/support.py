"""Recognizes engines that weave cannot use, or can use only with limits. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError

PODMAN: Final = "Podman is not supported, because it cannot use Docker's network plugins"
SNAP_REMEDY: Final = (
    "Docker is a snap here, which cannot mount what weave needs from /var/lib.\n"
    "Removing the snap deletes its containers, images and volumes, so back them up first. Then replace it"
    " with Docker Engine from Docker's or your distribution's packages."
)


class UnsupportedEngineError(DockerError):
    """No option of weave can make this engine work."""

    code = Code.DOCKER_UNSUPPORTED

    def __init__(self, reason: str) -> None:
        super().__init__(f"{reason}; use Docker Engine as root on a Linux host")


def check_supported(info: Mapping[str, Any]) -> None:
    """Raise UnsupportedEngineError according to the engine's /info."""
    if "BuildahVersion" in info:  # first, because Podman may also be rootless
        reason = PODMAN
    elif str(info.get("OperatingSystem")).startswith("Docker Desktop"):
        reason = "Docker Desktop is not supported, because other hosts cannot reach its virtual machine"
    elif info.get("OSType") == "windows":
        reason = "Windows containers are not supported"
    elif "name=rootless" in (info.get("SecurityOptions") or ()):
        reason = "rootless Docker is not supported, because it cannot change the host's network"
    else:
        return
    raise UnsupportedEngineError(reason)


def is_snap(info: Mapping[str, Any]) -> bool:
    # A snap reports its base as the operating system, even if its data-root has been moved.
    root = str(info.get("DockerRootDir"))
    system = str(info.get("OperatingSystem"))
    return root.startswith("/var/snap/") or system.startswith("Ubuntu Core")
