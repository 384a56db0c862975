"""Run host programs, such as iptables and systemctl."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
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


class ProgramTimeoutError(HostError):
    """A program did not exit within its timeout."""

    code = Code.PROGRAM_MISSING


def run_program(
    arguments: Sequence[str],
    *,
    stdin: str = "",
    timeout_s: int = _TIMEOUT_S,
    directory: str | None = None,
    user: tuple[int, int] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a program to completion. Raises HostError if it is missing or too slow. user: user and group ID."""
    try:
        with subprocess.Popen(
            arguments,
            executable=find_program(arguments[0]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=directory,
            user=user[0] if user else None,
            group=user[1] if user else None,
            extra_groups=[] if user else None,
            start_new_session=True,  # Ctrl-C must not interrupt it half-way
        ) as process:
            try:
                stdout, stderr = process.communicate(stdin.encode(errors="surrogateescape"), timeout_s)
            except BaseException:
                with suppress(ProcessLookupError):  # `docker compose` leaves its work to a child
                    os.killpg(process.pid, signal.SIGKILL)
                raise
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
        raise ProgramTimeoutError(f"{' '.join(arguments)} timed out after {timeout_s} s") from error
    return subprocess.CompletedProcess(
        arguments, process.returncode, decode_text(stdout), decode_text(stderr)
    )
