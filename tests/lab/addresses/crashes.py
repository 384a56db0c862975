"""Recognizes unexpected exceptions in commands' output and daemons' logs. Nothing excuses them."""

from __future__ import annotations

import re
from typing import Final

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError, Result

#: What Python, the command line, the plugin, the proxy and a Go program print for one.
_CRASH: Final = re.compile(
    r"Traceback \(most recent call last\)"
    r"|This\s+is\s+a\s+bug\s+in\s+weave"
    r"|internal error in the weave plugin"
    r"|(weave proxy|attaching failed): \w+\("
    r"|Server got itself in trouble"
    r"|^panic: ",
    re.MULTILINE,
)
_SHOWN_BEFORE: Final = 300
_SHOWN_AFTER: Final = 5000


class CrashError(Exception):
    """Neither an AssertionError nor a CommandError, because `until` would try again after those."""


def check_no_crash(text: str, source: str) -> None:
    """Raises CrashError."""
    if match := _CRASH.search(text):
        shown = text[max(match.start() - _SHOWN_BEFORE, 0) : match.start() + _SHOWN_AFTER]
        raise CrashError(f"unexpected exception in {source}:\n{shown}")


def attempt(host: LabHost, command: str, timeout: float = 60) -> Result:
    """Run a command that may fail. Raises CrashError, even if it succeeds, or CommandError on timeout."""
    source = f"`{command}` on {host.name}"
    try:
        result = host.sh(command, timeout=timeout)
    except CommandError as error:
        check_no_crash(str(error), source)
        raise
    check_no_crash(f"{result.stdout}\n{result.stderr}", source)
    return result


def require(host: LabHost, command: str, timeout: float = 60) -> str:
    """Run a command that must succeed, and return its output. Raises CrashError or CommandError."""
    result = attempt(host, command, timeout)
    if result.status != 0:
        raise CommandError(str(result))
    return result.stdout.rstrip()
