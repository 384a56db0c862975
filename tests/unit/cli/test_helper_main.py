"""The entry point of the helper container, with a request on stdin."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from weave_cli.deploy.helper.helper_request import HelperRequest, pack_request

_PROGRAM = [sys.executable, "-m", "weave_cli.cli.helper_main"]


def run(command: str, stdin: bytes = b"", **environment: str) -> subprocess.CompletedProcess[bytes]:
    """Send the request, and keep stdin open until the command exits."""
    request = pack_request(
        HelperRequest(arguments=tuple(command.split()), environment=environment, input=stdin)
    )
    reader, writer = os.pipe()
    try:
        os.write(writer, request)
        return subprocess.run(_PROGRAM, stdin=reader, capture_output=True, timeout=60, check=False)
    finally:
        os.close(reader)
        os.close(writer)


def test_helper_runs_the_command_with_its_variables() -> None:
    restored = run("env --restore", ORIG_DOCKER_HOST="tcp://10.0.0.1:1")
    assert (restored.stdout, restored.stderr, restored.returncode) == (
        b"DOCKER_HOST=tcp://10.0.0.1:1\n",
        b"",
        0,
    )
    refused = run("connect")
    assert (refused.stdout, refused.returncode) == (b"", 1)
    assert refused.stderr.startswith(b"connect needs at least one peer\n")


def test_variables_of_the_container_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORIG_DOCKER_HOST", "tcp://10.9.9.9:1")
    monkeypatch.setenv("WEAVE_PORT", "nonsense")
    assert b"ORIG_DOCKER_HOST is not set" in run("env --restore").stderr


def test_helper_fails_without_a_request() -> None:
    result = subprocess.run(_PROGRAM, stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False)
    assert (result.returncode, result.stdout) == (1, b"")
    assert b"is gone" in result.stderr


def test_closed_stdin_ends_the_command() -> None:
    with subprocess.Popen(_PROGRAM, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdin is not None
        process.stdin.write(
            pack_request(HelperRequest(arguments=("prime",), environment={"WEAVE_HTTP_ADDR": "127.0.0.1:1"}))
        )
        process.stdin.close()
        assert process.wait(60) in (1, -1)  # it may fail before the signal arrives


def test_helper_emulates_the_users_terminals() -> None:
    script = (
        "import sys; from weave_cli.cli.helper_main import attach_terminals;"
        "attach_terminals(frozenset({'stderr'}), b'typed');"
        "sys.stderr.write(f'{sys.stdout.isatty()} {sys.stderr.isatty()} {sys.stdin.read()}\\u2192')"
    )
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, check=True)
    assert result.stderr.decode() == "False True typed\u2192"
