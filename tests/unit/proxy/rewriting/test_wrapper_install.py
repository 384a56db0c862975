from __future__ import annotations

import os
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.deploy.image.elf import parse_elf
from weave_cli.proxy.wrapper import WRAPPERS, install_wrapper


@pytest.mark.parametrize(("name", "machine"), [("x86_64", 62), ("aarch64", 183)])
def test_the_file_is_a_program_that_needs_nothing(name: str, machine: int) -> None:
    data = WRAPPERS[name].read_bytes()
    found = parse_elf(data)
    assert found is not None
    assert (found.kind, found.interpreter, found.needed) == ((2, machine), None, ())
    assert len(data) < 4096


def test_other_processors_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "", "", "", "riscv64")))
    with pytest.raises(HostError, match="for riscv64 processors"):
        install_wrapper(tmp_path)


def test_the_program_is_written_anew_without_leaving_anything(tmp_path: Path) -> None:
    (tmp_path / "w").write_text("old")
    for _ in range(2):
        install_wrapper(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["w"]
    assert (tmp_path / "w").stat().st_mode & 0o777 == 0o755
    with pytest.raises(HostError, match="cannot write the entrypoint wrapper"):
        install_wrapper(tmp_path / "absent")
