"""Unit files, systemctl and journalctl."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.host_text import read_host_text
from weave_cli.host.system.binaries import find_program, run_program
from weave_cli.host.system.own_files import write_public_file

UNITS: Final = Path("/etc/systemd/system")
#: Exists if systemd is the init system; see sd_booted(3).
_BOOTED: Final = Path("/run/systemd/system")
_PROGRAM: Final = "systemctl"


def is_booted() -> bool:
    """Whether systemd is the host's init system."""
    return on_host(_BOOTED).is_dir()


def check_systemd() -> None:
    """Raise HostError unless systemd is the init system."""
    if not _BOOTED.is_dir() or find_program(_PROGRAM) is None:
        raise HostError(
            "this host is not running systemd",
            hint="Use 'weave launch', whose containers Docker starts at boot. Or have the host's init system"
            " run the commands that 'weave install-service --dry-run' prints, before Docker starts.",
            code=Code.PROGRAM_MISSING,
        )


def read_unit(name: str) -> str | None:
    """Return the text of a unit in /etc, or None."""
    try:
        return read_host_text(on_host(UNITS / name))
    except FileNotFoundError:
        return None


def write_units(units: Mapping[str, str]) -> None:
    """Write each file atomically, if it has changed."""
    for name, text in units.items():
        if read_unit(name) != text:
            write_public_file(on_host(UNITS / name), text)


def remove_units(*names: str) -> None:
    """Remove units, and drop-in directories that become empty."""
    for name in names:
        path = on_host(UNITS / name)
        path.unlink(missing_ok=True)
        if "/" in name and path.parent.is_dir() and not any(path.parent.iterdir()):
            path.parent.rmdir()


def control(*arguments: str) -> str:
    """Run `systemctl` and return its output; raises HostError with its error message."""
    result = run_program([_PROGRAM, *arguments])
    if result.returncode != 0:
        raise HostError(
            f"systemctl {' '.join(arguments)} failed: {result.stderr.strip() or result.returncode}",
            hint=f"See 'systemctl status {arguments[-1]}'." if arguments[-1].startswith("weave-") else None,
        )
    return result.stdout


def read_properties(unit: str, *properties: str) -> dict[str, str]:
    output = control("show", f"--property={','.join(properties)}", unit)
    return dict(line.split("=", 1) for line in output.splitlines() if "=" in line)


def read_start_time(unit: str) -> float:
    """Return the Unix time at which the unit's main process started."""
    key = "ExecMainStartTimestampMonotonic"  # in microseconds; the other timestamps are text
    return time.time() - time.monotonic() + int(read_properties(unit, key).get(key) or 0) / 1e6


def read_journal(unit: str, *, count: int) -> list[str]:
    """Return the last log lines of a unit. Raises HostError if journalctl cannot be run."""
    result = run_program(["journalctl", f"--unit={unit}", f"--lines={count}", "--output=cat", "--no-pager"])
    return result.stdout.splitlines()
