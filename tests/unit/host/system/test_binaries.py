from __future__ import annotations

import os
import select
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.host.system.binaries import ProgramTimeoutError, run_program


def test_missing_program_is_reported_with_its_package(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/usr/bin")  # an unreadable directory in it would cause another error
    with pytest.raises(HostError, match="program nosuch-restore not found") as caught:
        run_program(["nosuch-restore", "-w"])
    assert caught.value.hint == "Install the package nosuch on this host."


def test_program_gets_its_stdin() -> None:
    result = run_program(["cat"], stdin="lines\n")
    assert (result.returncode, result.stdout, result.stderr) == (0, "lines\n", "")


def test_program_runs_in_the_given_directory(tmp_path: Path) -> None:
    assert run_program(["pwd"], directory=str(tmp_path)).stdout == f"{tmp_path}\n"


def test_timeout_also_kills_the_children_of_the_program(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as pipe:
        script = "(echo started; exec sleep 60) > pipe & wait"
        with pytest.raises(ProgramTimeoutError, match="timed out after 2 s"):
            run_program(["sh", "-c", script], timeout_s=2, directory=str(tmp_path))
        assert pipe.read(100) == b"started\n"
        assert select.select([pipe], [], [], 20)[0], "the child still has the pipe open"
        assert pipe.read(100) == b""
