"""Finds, stops and removes the systemd services of router and plugin.

A service is described as an `OurContainer` whose ID is the name of the unit, so callers can treat both alike.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Final

from weave_cli import __version__
from weave_cli.base.constants import PLUGIN_CONTAINER, PROXY_CONTAINER
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.secret_files import write_private_file
from weave_cli.base.settings import host_root
from weave_cli.deploy.systemd.service_units import (
    DROP_IN,
    PLUGIN_UNIT,
    RECOVERY_UNIT,
    ROUTER_UNIT,
    SERVICE_PASSWORD,
    SERVICE_SENTINEL,
    SERVICE_STATE,
    SOCKET_UNIT,
    is_our_unit,
    read_command,
)
from weave_cli.engine.container_values import OurContainer
from weave_cli.host.system import systemd

#: The router's unit is removed last, because are_installed() looks for it.
_ALL_UNITS: Final = (DROP_IN, SOCKET_UNIT, PLUGIN_UNIT, ROUTER_UNIT)

#: A daemon listens within this time of its start, even while a busy host boots.
_MAX_START_S: Final = 60.0

#: Unit states -> container states.
_STATES: Final = {"active": "running", "reloading": "running", "activating": "restarting"}


def read_unit(name: str) -> str | None:
    """Return the text of a unit; None if it is missing or is the user's."""
    text = systemd.read_unit(name)
    return text if text is not None and is_our_unit(text) else None


def list_foreign_files(names: Iterable[str] = (*_ALL_UNITS, RECOVERY_UNIT)) -> list[str]:
    """Return the paths of the user's units with these names."""
    existing = (name for name in names if systemd.read_unit(name) is not None)
    return [str(systemd.UNITS / name) for name in existing if read_unit(name) is None]


def check_name(unit: str) -> None:
    """Raise HostError if this service, or a unit that comes with it, would overwrite the user's."""
    companions = {ROUTER_UNIT: [DROP_IN], PLUGIN_UNIT: [DROP_IN, SOCKET_UNIT]}
    if paths := list_foreign_files([unit, *companions.get(unit, [])]):
        raise HostError(
            f"cannot install {unit}: weave did not write {', '.join(paths)}",
            hint="Rename or remove your file. If it is a service, first disable it with 'systemctl disable'.",
            code=Code.NAME_TAKEN,
        )


def are_installed() -> bool:
    """Return whether `weave install-service` was run on this host."""
    return read_unit(ROUTER_UNIT) is not None


def find_service(name: str) -> OurContainer | None:
    """Return the service that replaces the named container; None if there is none or it is disabled.

    Raises HostError in a helper container, which cannot reach systemd.
    """
    unit = _choose_unit(name)
    if unit is None or (text := read_unit(unit)) is None:
        return None
    check_not_in_container()
    properties = systemd.read_properties(unit, "ActiveState", "UnitFileState", "NRestarts")
    state = _STATES.get(properties.get("ActiveState", ""), "exited")
    if state == "exited" and properties.get("UnitFileState") != "enabled":
        return None
    return OurContainer(
        id=unit,
        name=unit,
        status=state,
        image="",
        version=__version__,
        command=read_command(text),
        restart_count=int(properties.get("NRestarts") or 0),
    )


def has_just_started(daemon: OurContainer) -> bool:
    """Return whether a daemon may have yet to listen. An older one is out of the caller's reach."""
    if not (daemon.is_ours and daemon.is_running):
        return False
    if daemon.is_service:
        started_at = systemd.read_start_time(daemon.id)
    else:
        started_at = datetime.fromisoformat(daemon.started_at).timestamp()
    return time.time() - started_at < _MAX_START_S


def format_log_command(name: str) -> str:
    """Return the command that shows the log of the named container, or of the service that replaces it."""
    unit = _choose_unit(name)
    return f"journalctl -u {unit}" if unit in list_units() else f"docker logs {name}"


def _choose_unit(name: str) -> str | None:
    if name == PROXY_CONTAINER:
        return None  # the proxy always runs in a container, because it needs Docker
    return PLUGIN_UNIT if name == PLUGIN_CONTAINER else ROUTER_UNIT


def stop(unit: str) -> None:
    """Stop and disable a unit. The plugin's socket unit is stopped with it."""
    names = (SOCKET_UNIT, PLUGIN_UNIT) if unit == PLUGIN_UNIT else (unit,)
    if not (units := [name for name in list_units() if name in names]):
        return
    systemd.control("disable", "--now", *units)
    with suppress(HostError):  # units that did not fail have nothing to reset
        systemd.control("reset-failed", *units)


def uninstall() -> None:
    """Stop the services, and remove units and state; raises HostError for files that cannot be removed."""
    if units := list_units():
        check_not_in_container()
        stop(PLUGIN_UNIT)
        stop(ROUTER_UNIT)
        systemd.remove_units(*units)
        systemd.control("daemon-reload")
    try:
        shutil.rmtree(on_host(SERVICE_STATE))
    except FileNotFoundError:
        pass
    except OSError as error:
        raise HostError(
            f"cannot remove {error.filename or SERVICE_STATE}: {error.strerror}",
            hint=f"Remove {SERVICE_STATE} manually: it may contain the mesh's password.",
        ) from error


def list_units() -> list[str]:
    return [name for name in _ALL_UNITS if read_unit(name) is not None]


def read_units() -> dict[str, str]:
    return {name: text for name in _ALL_UNITS if (text := read_unit(name)) is not None}


def restore_units(units: Mapping[str, str], password: bytes | None) -> None:
    """Go back to the results of `read_units` and `read_password`. The router keeps its last peers."""
    save_password(password)
    on_host(SERVICE_SENTINEL).touch(mode=0o600)
    systemd.write_units(units)
    systemd.remove_units(*(name for name in list_units() if name not in units))
    systemd.control("daemon-reload")


def read_password() -> bytes | None:
    with suppress(FileNotFoundError):
        return on_host(SERVICE_PASSWORD).read_bytes().removesuffix(b"\n")
    return None


def save_password(password: bytes | None) -> None:
    """Write the router's password file, which only root can read; remove it if there is no password."""
    if password != read_password():
        write_private_file(on_host(SERVICE_PASSWORD), None if password is None else password + b"\n")


def list_files() -> list[str]:
    """Return the paths of the installed units and of their state."""
    state = [SERVICE_STATE] if Path(SERVICE_STATE).is_dir() else []
    return [*(str(systemd.UNITS / name) for name in list_units()), *state]


def check_not_in_container() -> None:
    """Raise HostError in a helper container, which cannot reach systemd."""
    if host_root() is not None:
        raise HostError(
            "router and plugin are systemd services, which a container cannot control",
            hint="Run the command on the host itself, as root.",
            code=Code.HOST,
        )
