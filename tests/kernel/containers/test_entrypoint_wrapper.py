"""The entrypoint wrapper as the kernel runs it, in its own namespaces.

The binary for the other architecture runs under qemu-user, which reorders the environment.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.kernel.harness.namespaces import Underlay
from weave_cli.base.constants import WAIT_TIMEOUT_S
from weave_cli.host.devices.guest import is_entrypoint_released, release_entrypoint
from weave_cli.proxy.wrapper import WRAPPERS

StartWrapper = Callable[..., subprocess.Popen[str]]

_PATH = {"PATH": "/usr/bin:/bin"}


@pytest.fixture
def namespace(underlay: Underlay) -> str:
    return underlay.namespace("w")


@pytest.fixture(params=["x86_64", "aarch64"])
def program(request: pytest.FixtureRequest, tmp_path: Path) -> list[str]:
    """The command line that runs the wrapper."""
    path = tmp_path / "w"
    path.write_bytes(WRAPPERS[request.param].read_bytes())
    path.chmod(0o755)
    return [str(path)] if os.uname().machine == request.param else [f"qemu-{request.param}", str(path)]


@pytest.fixture
def start(namespace: str, program: list[str]) -> Iterator[StartWrapper]:
    """Starts the entrypoint wrapper with the given arguments. `ip` execs it, so the PID is the wrapper's."""
    launcher = [shutil.which(program[0]) or program[0], *program[1:]]
    processes: list[subprocess.Popen[str]] = []

    def start_wrapper(
        *arguments: str, env: dict[str, str] | None = None, cwd: str = "/"
    ) -> subprocess.Popen[str]:
        variables = [f"{name}={value}" for name, value in (_PATH if env is None else env).items()]
        processes.append(
            subprocess.Popen(
                ["ip", "netns", "exec", namespace, "env", "-i", *variables, *launcher, *arguments],
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                cwd=cwd,
            )
        )
        return processes[-1]

    yield start_wrapper
    for process in processes:
        process.kill()
        process.communicate()


def _wait_for_exit(process: subprocess.Popen[str]) -> tuple[int, str, str]:
    out, errors = process.communicate(timeout=30)
    return process.returncode, out, errors


def _is_wrapper(process: subprocess.Popen[str]) -> bool:
    """Whether the process is currently executing the wrapper."""
    return Path(f"/proc/{process.pid}/comm").read_text().strip() in ("w", "qemu-aarch64", "qemu-x86_64")


def _wait_until_started(process: subprocess.Popen[str]) -> None:
    while not _is_wrapper(process):
        assert process.poll() is None
        time.sleep(0.005)


def _build(directory: Path, flags: str = "") -> None:
    command = ["make", "-s", "wrapper", f"WRAPPER_DIRECTORY={directory}", f"WRAPPER_FLAGS={flags}"]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)


def test_the_binaries_are_built_from_the_source_with_the_proxys_time_limit(tmp_path: Path) -> None:
    _build(tmp_path, f"-DWAIT_LIMIT_S={WAIT_TIMEOUT_S}")
    for path in WRAPPERS.values():
        assert (tmp_path / path.name).read_bytes() == path.read_bytes(), "run `make wrapper`"


def test_program_starts_only_after_release(start: StartWrapper) -> None:
    process = start("sh", "-c", 'echo "$$ $0 $* $HERE $PWD"; echo said >&2; exit 7', "zero", "one two")
    _wait_until_started(process)
    pid = process.pid
    assert not is_entrypoint_released(pid)
    for _ in range(5):
        time.sleep(0.05)
        assert _is_wrapper(process) and process.poll() is None
    assert release_entrypoint(pid)
    assert _wait_for_exit(process) == (7, f"{pid} zero one two  /\n", "said\n")


def test_program_starts_without_network_after_the_timeout(
    program: list[str], start: StartWrapper, tmp_path: Path
) -> None:
    processor = program[0].removeprefix("qemu-") if len(program) > 1 else os.uname().machine
    _build(tmp_path, "-DWAIT_LIMIT_S=2")
    (tmp_path / f"wrapper.{processor}").replace(program[-1])
    started_at = time.monotonic()  # before the start, so that load can only lengthen the wait
    process = start("sh", "-c", "echo $$ $0", "zero")
    status, out, errors = _wait_for_exit(process)
    assert time.monotonic() - started_at >= 3 + 2, "the fast polling, and then the limit"
    assert (status, out) == (0, f"{process.pid} zero\n")
    assert errors.startswith("weave: no network after 5 minutes, starting without it.")
    assert errors.endswith("weave relaunch --recreate proxy\n")


@pytest.fixture
def released(start: StartWrapper) -> None:
    """Mark the namespace as attached, so that wrappers no longer wait."""
    first = start("true")
    _wait_until_started(first)
    assert release_entrypoint(first.pid)
    assert _wait_for_exit(first) == (0, "", "")


@pytest.mark.usefixtures("released")
def test_program_is_looked_up_like_in_a_shell(start: StartWrapper, tmp_path: Path) -> None:
    script = tmp_path / "say"
    script.write_text("#!/bin/sh\necho said $*\n")
    script.chmod(0o755)
    other = str(tmp_path)
    (tmp_path / "first" / "say").mkdir(parents=True)
    for arguments, env, cwd in (
        (("say", "x"), {"PATH": f"/nowhere:{other}"}, "/"),
        (("say", "x"), {"A": "1", "PATH": f"{other}:/bin", "Z": "2"}, "/"),
        (("say", "x"), {"PATH": "/nowhere:"}, other),
        (("say", "x"), {"PATH": f"{other}/first:{other}"}, "/"),
        (("say", "x"), {"PATH": f"/{'x' * 9000}:{other}"}, "/"),
        ((f"{other}/say", "x"), {}, "/"),
        (("./say", "x"), {}, other),
    ):
        assert _wait_for_exit(start(*arguments, env=env, cwd=cwd)) == (0, "said x\n", ""), (
            arguments,
            env,
            cwd,
        )
    status, out, errors = _wait_for_exit(start("env", env={"A": "1 2", "B": ""}))
    assert (status, sorted(out.splitlines()), errors) == (0, ["A=1 2", "B="], ""), "no PATH at all"


def test_unexecutable_program_fails_immediately_with_shell_status(
    start: StartWrapper, tmp_path: Path
) -> None:
    plain = tmp_path / "plain"
    plain.write_text("no program")
    for arguments, status, message in (
        (("foo",), 127, 'exec: "foo": executable file not found in $PATH\n'),
        (("x" * 9000,), 127, f'exec: "{"x" * 9000}": executable file not found in $PATH\n'),
        (("/no/such",), 127, 'exec: "/no/such": no such file or directory\n'),
        ((f"{plain}/x",), 127, f'exec: "{plain}/x": no such file or directory\n'),
        ((str(plain),), 126, f'exec: "{plain}": permission denied\n'),
        ((str(tmp_path),), 126, f'exec: "{tmp_path}": permission denied\n'),
        (("",), 127, 'exec: "": executable file not found in $PATH\n'),
        ((), 127, "exec: no command\n"),
    ):
        assert _wait_for_exit(start(*arguments)) == (status, "", message)


@pytest.mark.usefixtures("released")
def test_late_exec_errors_are_reported(start: StartWrapper, tmp_path: Path) -> None:
    for content, status, message in (("echo x", 126, "exec format error"), ("#!/no\n", 127, "no such file")):
        script = tmp_path / f"script{status}"
        script.write_text(content)
        script.chmod(0o755)
        result = _wait_for_exit(start(str(script)))
        assert result[0] == status and message in result[2]


def test_no_wait_in_the_host_namespace(start: StartWrapper, namespace: str) -> None:
    subprocess.run(["ip", "-n", namespace, "link", "add", "weave", "type", "bridge"], check=True)
    assert _wait_for_exit(start("echo", "host")) == (0, "host\n", "")


def test_wrapper_leaves_signal_handling_to_the_program(start: StartWrapper) -> None:
    process = start("sh", "-c", "trap 'echo caught; exit 3' TERM; echo ready; while :; do sleep 0.01; done")
    _wait_until_started(process)
    status = Path(f"/proc/{process.pid}/status").read_text()
    if not Path(f"/proc/{process.pid}/comm").read_text().startswith("qemu"):  # qemu installs its own handlers
        mask = {line.split(":")[0]: line.split()[1] for line in status.splitlines() if line.startswith("Sig")}
        assert int(mask["SigCgt"], 16) == 0, "it installs no handlers"
        assert "Threads:\t1" in status
    assert release_entrypoint(process.pid)
    assert process.stdout is not None and process.stdout.readline() == "ready\n"
    os.kill(process.pid, 15)
    assert _wait_for_exit(process) == (3, "caught\n", "")
