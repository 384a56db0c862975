"""Refuses an unsupported engine before a command builds or changes anything."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.control_socket import control_socket
from weave_cli.base.docker_service import SNAP
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, host_root, read_settings
from weave_cli.engine.connection.support import check_supported, is_snap

Notice = Callable[[str, NoticeCode], None]

#: Other commands need a launched host, and should not pay for the request.
_FIRST_COMMANDS: Final = ("launch", "launch-router", "launch-plugin", "launch-proxy", "relaunch", "doctor")
_TIMEOUT_S: Final = 10.0


def check_engine_for(command: str | None, notice: Notice) -> None:
    """Check the engine if this local command may be the first one on the host."""
    if command not in (*_FIRST_COMMANDS, "status"):
        return
    settings = read_settings()
    # The status of a running router must not depend on Docker. In a container, the client has checked it.
    if command == "status" and (host_root() or os.path.lexists(control_socket(settings.http_address))):
        return
    if settings.endpoint.is_socket:
        check_engine(settings, notice)


def check_engine(settings: Settings, notice: Notice) -> None:
    """Raise UnsupportedEngineError, or warn about a snap."""
    from weave_cli.engine.connection.client import read_info

    info = {}
    with suppress(DockerError):  # each command has its own way to report that Docker is down
        info = read_info(settings, timeout_s=_TIMEOUT_S)
    check_supported(info)
    if is_snap(info):
        notice(
            "WARNING: Docker is a snap, which weave is not tested with."
            f" It reads {SNAP.config_file}, and '{SNAP.restart}' restarts it.",
            NoticeCode.DOCKER_SNAP,
        )
