"""Decides whether a command runs on this machine or in a container on the host that Docker is on."""

from __future__ import annotations

import os
import platform
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from weave_cli.base.settings import Settings


class Needs(Enum):
    """What a command needs of the Docker host."""

    NOTHING = auto()
    """At most Docker's API."""
    ROUTER = auto()
    """To read from the router's HTTP API or weaveDNS, which every user of the host can reach."""
    SOCKETS = auto()
    """The same, and the sockets of Docker, the plugin and, for changes, the router."""
    HOST = auto()
    """Root, with the host's network, processes and files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteCommand:
    """A command that runs on the Docker host."""

    arguments: Sequence[str]
    stdin: bytes = field(default=b"", repr=False)
    output_path: str | None = None
    """Local file for its stdout."""


def must_run_remotely(
    needs: Needs, *, is_socket: bool, is_linux: bool, is_root: bool, may_use_docker: bool
) -> bool:
    """Decide from the facts; is_socket: Docker listens on a unix socket of this machine.

    Without root and without access to Docker, the command runs here and reports what is missing.
    """
    if needs is Needs.NOTHING:
        return False
    if not is_socket or not is_linux:
        return True
    return needs in (Needs.SOCKETS, Needs.HOST) and not is_root and may_use_docker


def runs_remotely(needs: Needs, settings: Settings) -> bool:
    """Decide for this process."""
    return must_run_remotely(
        needs,
        is_socket=settings.endpoint.is_socket,
        is_linux=platform.system() == "Linux",
        is_root=os.geteuid() == 0,
        may_use_docker=os.access(settings.docker_socket, os.R_OK | os.W_OK),
    )
