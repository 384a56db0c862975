from __future__ import annotations

import os
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.deploy.image.elf import parse_elf
from weave_cli.proxy.wrapper import WRAPPERS, install_wrapper


@pytest.mark.parametrize(("name", "machine"), [("x86_64", 62), ("aarch64", 183)])
def test_wrapper_is_a_small_static_executable(name: str, machine: int) -> None:
    data = WRAPPERS[name].read_bytes()
    elf = parse_elf(data)
    assert elf is not None
    assert (elf.kind, elf.interpreter, elf.needed) == ((2, machine), None, ())
    assert len(data) < 4096


def test_unsupported_architecture_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "", "", "", "riscv64")))
    with pytest.raises(HostError, match="for riscv64 processors"):
        install_wrapper(tmp_path)


def test_install_replaces_the_wrapper_and_leaves_no_temporary_file(tmp_path: Path) -> None:
    (tmp_path / "w").write_text("old")
    for _ in range(2):
        install_wrapper(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["w"]
    assert (tmp_path / "w").stat().st_mode & 0o777 == 0o755
    with pytest.raises(HostError, match="cannot write the entrypoint wrapper"):
        install_wrapper(tmp_path / "absent")
