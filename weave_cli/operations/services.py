"""Finds, starts and stops the systemd services of router and plugin.

A service is described as an `OurContainer` whose ID is the name of the unit, so callers need no second case.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from weave_cli import __version__
from weave_cli.error_codes import Code
from weave_cli.errors import HostProblem
from weave_cli.host import systemd
from weave_cli.names import PLUGIN_CONTAINER, PLUGIN_STATE, PROXY_CONTAINER
from weave_cli.operations.service_units import (
    DROP_IN,
    PLUGIN_UNIT,
    ROUTER_UNIT,
    SERVICE_STATE,
    SOCKET_UNIT,
    read_command,
    restarts,
)
from weave_cli.settings import host_root

if TYPE_CHECKING:
    from weave_cli.containers.facts import OurContainer

#: Written by a running router; with it, the next start resumes with the last peers.
_SENTINEL: Final = Path(SERVICE_STATE, "restart.sentinel")

#: The router's unit is removed last, because are_installed() looks for it.
_ALL_UNITS: Final = (DROP_IN, SOCKET_UNIT, PLUGIN_UNIT, ROUTER_UNIT)

#: Unit states -> container states.
_STATES: Final = {"active": "running", "reloading": "running", "activating": "restarting"}


def are_installed() -> bool:
    """Whether `weave install-service` was run on this host."""
    return systemd.read_unit(ROUTER_UNIT) is not None


def find_service(name: str) -> OurContainer | None:
    """The service that replaces the container of that name; None if there is none or it is disabled.

    Raises HostProblem in a helper container, which cannot ask systemd.
    """
    if name == PROXY_CONTAINER:
        return None  # the proxy always runs in a container, because it needs Docker
    unit = PLUGIN_UNIT if name == PLUGIN_CONTAINER else ROUTER_UNIT
    text = systemd.read_unit(unit)
    if text is None:
        return None
    check_place()
    from weave_cli.containers.facts import OurContainer

    facts = systemd.read_properties(unit, "ActiveState", "UnitFileState", "NRestarts")
    state = _STATES.get(facts.get("ActiveState", ""), "exited")
    if state == "exited" and facts.get("UnitFileState") != "enabled":
        return None
    return OurContainer(
        id=unit,
        name=unit,
        status=state,
        image="",
        version=__version__,
        command=read_command(text),
        restart_count=int(facts.get("NRestarts") or 0),
    )


def start_router() -> None:
    """Start the router, without waiting, and enable it if it restarts."""
    Path(SERVICE_STATE, PLUGIN_STATE).mkdir(parents=True, exist_ok=True)  # only then can it be hidden
    _start(ROUTER_UNIT, ROUTER_UNIT)


def start_plugin() -> None:
    """Start the plugin and its sockets, and enable them if they restart."""
    _start(PLUGIN_UNIT, SOCKET_UNIT, PLUGIN_UNIT)


def stop(unit: str) -> None:
    """Stop and disable a unit, the plugin with its sockets."""
    units = (SOCKET_UNIT, PLUGIN_UNIT) if unit == PLUGIN_UNIT else (unit,)
    systemd.control("disable", "--now", *units)
    with suppress(HostProblem):  # units that did not fail have nothing to reset
        systemd.control("reset-failed", *units)


def forget_launch() -> None:
    """Make the next start use the peers of its command line."""
    _SENTINEL.unlink(missing_ok=True)


def remember_launch() -> None:
    """Make the next start resume with the last peers."""
    _SENTINEL.touch()


def write(units: dict[str, str]) -> None:
    """Write exactly these units and reload systemd."""
    changed = systemd.write_units(units)
    stale = [name for name in _ALL_UNITS if name not in units and systemd.read_unit(name) is not None]
    systemd.remove_units(*stale)
    if changed or stale:
        systemd.control("daemon-reload")


def uninstall() -> None:
    """Stop the services, and remove units and state; raises HostProblem for files that cannot be removed."""
    import shutil

    if are_installed():
        check_place()
        for unit in (PLUGIN_UNIT, ROUTER_UNIT):
            if systemd.read_unit(unit) is not None:
                stop(unit)
        systemd.remove_units(*_ALL_UNITS)
        systemd.control("daemon-reload")
    try:
        shutil.rmtree(SERVICE_STATE)
    except FileNotFoundError:
        pass
    except OSError as problem:
        raise HostProblem(
            f"cannot remove {problem.filename or SERVICE_STATE}: {problem.strerror}",
            hint=f"Remove {SERVICE_STATE} by hand: the password of the network may be in it.",
        ) from problem


def list_files() -> list[str]:
    """Paths of the installed units and of their state."""
    units = [name for name in _ALL_UNITS if systemd.read_unit(name) is not None]
    state = [SERVICE_STATE] if Path(SERVICE_STATE).is_dir() else []
    return [*(str(systemd.UNITS / name) for name in units), *state]


def read_last_log_lines(unit: str, *, count: int) -> list[str]:
    """The last log lines, or none if the journal cannot be read."""
    try:
        return systemd.read_journal(unit, count=count)
    except HostProblem:
        return []


def _start(unit: str, *units: str) -> None:
    """unit: the one that says whether they all start at boot."""
    systemd.control("enable" if restarts(systemd.read_unit(unit) or "") else "disable", *units)
    for one in units:
        systemd.control("start", *(["--no-block"] if one == unit else []), one)


def check_place() -> None:
    """Raise HostProblem in a helper container, which cannot ask systemd."""
    if host_root() is not None:
        raise HostProblem(
            "router and plugin are systemd services, which a container cannot control",
            hint="Run the command on the host itself, as root.",
            code=Code.HOST,
        )
