"""`weave launch` recognises why a daemon refused to start, from what the real program logs."""

from __future__ import annotations

import subprocess
import sys

import pytest

from weave_cli.cli.launch.supervisors import find_refusal


def run_program(name: str, *arguments: str, **environment: str) -> list[str]:
    command = [sys.executable, "-m", f"weave_cli.{name}", *arguments]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 1, result.stderr
    return result.stderr.splitlines()


def test_proxy_with_a_missing_certificate() -> None:
    lines = run_program("proxy", "-H", "tcp://127.0.0.1:9", "--tlscert=/missing", "--tlskey=/missing")
    assert find_refusal(lines) == (
        "cannot use certificate /missing with key /missing: No such file or directory",
        "Give a pair of PEM files with --tlscert and --tlskey.",
    )


@pytest.mark.parametrize("program", ["plugin", "proxy"])
def test_error_before_logging_is_set_up(program: str) -> None:
    lines = run_program(program, "--help", WEAVE_MTU="1")
    assert find_refusal(lines) == ("invalid value in WEAVE_MTU: '1'", "It takes a number from 576 to 65535.")
