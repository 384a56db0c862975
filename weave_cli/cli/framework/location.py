"""Decides whether a command runs locally or in a container on the Docker host."""

from __future__ import annotations

import os
import platform
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from weave_cli.base.host_port import split_url
from weave_cli.base.settings import Settings, host_root


class Needs(Enum):
    """What a command needs from the Docker host."""

    NOTHING = auto()
    """At most the Docker API."""
    ROUTER = auto()
    """Read access to the router's HTTP API or weaveDNS, which any user of the host has."""
    SOCKETS = auto()
    """ROUTER, plus the sockets of Docker and the plugin, and the router's control socket."""
    HOST = auto()
    """Root, with the host's network, processes and files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteCommand:
    """A command that runs on the Docker host."""

    arguments: Sequence[str]
    stdin: bytes = field(default=b"", repr=False)
    output_path: str | None = None
    """The local file that receives the command's stdout."""
    starts_daemons: bool = False
    is_dry_run: bool = False


def must_run_remotely(
    needs: Needs, *, is_socket: bool, is_linux: bool, is_root: bool, may_use_docker: bool
) -> bool:
    """Whether the command must run on the Docker host. is_socket: Docker listens on a local unix socket.

    Without root and without access to Docker, the command runs locally and reports what is missing.
    """
    if needs is Needs.NOTHING:
        return False
    if not is_socket or not is_linux:
        return True
    return needs in (Needs.SOCKETS, Needs.HOST) and not is_root and may_use_docker


def runs_remotely(needs: Needs, settings: Settings) -> bool:
    """Whether this process must run the command on the Docker host."""
    return must_run_remotely(
        needs,
        is_socket=settings.endpoint.is_socket,
        is_linux=platform.system() == "Linux",
        is_root=os.geteuid() == 0,
        may_use_docker=os.access(settings.docker_socket, os.R_OK | os.W_OK),
    )


def find_remote_host(settings: Settings) -> str | None:
    """In a command that runs for a user on another machine, return that user's name for this host."""
    if host_root() is None or not settings.client_host.startswith(("ssh://", "tcp://")):
        return None
    return split_url(settings.client_host)[0]
