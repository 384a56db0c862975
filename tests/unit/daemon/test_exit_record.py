"""`weave launch` finds the reason why a daemon refused to start in its log."""

from __future__ import annotations

import subprocess
import sys

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.daemon.exit_record import find_exit_record, format_exit_record


def run_program(name: str, *arguments: str, **environment: str) -> list[str]:
    command = [sys.executable, "-m", f"weave_cli.{name}", *arguments]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 1, result.stderr
    return result.stderr.splitlines()


def test_proxy_with_a_missing_certificate() -> None:
    lines = run_program("proxy", "-H", "tcp://127.0.0.1:9", "--tlscert=/missing", "--tlskey=/missing")
    assert find_exit_record(lines) == (
        "cannot use certificate /missing with key /missing: No such file or directory",
        "Specify a pair of PEM files with --tlscert and --tlskey.",
    )


@pytest.mark.parametrize("program", ["plugin", "proxy"])
def test_error_before_logging_is_set_up(program: str) -> None:
    lines = run_program(program, "--help", WEAVE_MTU="1")
    assert find_exit_record(lines) == (
        "invalid value in WEAVE_MTU: '1'",
        "Expected a number from 576 to 65535.",
    )


def test_router_with_an_invalid_option() -> None:
    assert find_exit_record(run_program("router", "--port=0")) == (
        "invalid port: 0",
        "Use a port from 1 to 65534.",
    )


_INFO = "INFO: 2026/12/20 21:21:49.380032 starting"
_FATAL = "FATA: 2026/12/20 21:21:49.380032"


def _record(message: str, hint: str | None = None) -> str:
    return f"{_FATAL} {format_exit_record(UsageError(message, hint=hint))}"


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([_INFO, _record("no such range", "choose another")], ("no such range", "choose another")),
        ([_record("reason", "hint"), "weave.service: Failed", _INFO, f"{_FATAL} reason"], ("reason", "hint")),
        ([_record("previous launch"), _INFO, _record("no hint")], ("no hint", None)),
        ([_INFO, _record("reason", "one\ntwo")], ("reason", "one\ntwo")),
        ([_record("name \x1b[2J")], ("name \\x1b[2J", None)),
        ([_INFO, _INFO], None),
        ([f"{_FATAL} exit: {{damaged}}", f"{_FATAL} exit: {{}}"], None),
        ([_record("reason"), "Traceback (most recent call last):", "  File"], None),
        ([], None),
    ],
)
def test_latest_record_is_found(lines: list[str], expected: tuple[str, str | None] | None) -> None:
    assert find_exit_record(lines) == expected
