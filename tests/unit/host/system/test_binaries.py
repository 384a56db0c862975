from __future__ import annotations

import pytest

from weave_cli.base.errors import HostError
from weave_cli.host.system.binaries import run_program


def test_missing_program_is_reported_with_its_package(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/usr/bin")  # an unreadable directory in it would cause another error
    with pytest.raises(HostError, match="program nosuch-restore not found") as caught:
        run_program(["nosuch-restore", "-w"])
    assert caught.value.hint == "Install the package nosuch on this host."


def test_program_gets_its_stdin() -> None:
    result = run_program(["cat"], stdin="lines\n")
    assert (result.returncode, result.stdout, result.stderr) == (0, "lines\n", "")
