"""Run host programs, such as iptables and systemctl."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_text import decode_text

_TIMEOUT_S: Final = 30
SYSTEM_PATH: Final = "/usr/sbin:/sbin:/usr/local/sbin:/usr/bin:/bin"


def find_program(name: str) -> str | None:
    """Search the PATH, then the system directories, which the PATH of `su` and cron lacks.

    A daemon that runs as a systemd service does not find a program that is only on the user's PATH.
    """
    return shutil.which(name) or shutil.which(name, path=SYSTEM_PATH)


def run_program(arguments: Sequence[str], *, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run a program to completion. Raises HostError if it is missing or takes longer than 30 s."""
    try:
        result = subprocess.run(
            arguments,
            executable=find_program(arguments[0]),
            input=stdin.encode(errors="surrogateescape"),
            capture_output=True,
            timeout=_TIMEOUT_S,
            check=False,
            start_new_session=True,  # Ctrl-C must not interrupt it half-way
        )
    except FileNotFoundError as error:
        # The package name is the program's name up to the first dash.
        package = arguments[0].partition("-")[0]
        raise HostError(
            f"program {arguments[0]} not found",
            hint=f"Install the package {package} on this host.",
            code=Code.PROGRAM_MISSING,
        ) from error
    except OSError as error:
        raise HostError(f"cannot run {arguments[0]}: {error.strerror}", code=Code.PROGRAM_MISSING) from error
    except subprocess.TimeoutExpired as error:
        raise HostError(
            f"{' '.join(arguments)} timed out after {_TIMEOUT_S} s", code=Code.PROGRAM_MISSING
        ) from error
    stdout, stderr = decode_text(result.stdout), decode_text(result.stderr)
    return subprocess.CompletedProcess(arguments, result.returncode, stdout, stderr)
