from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.deploy.image import collect, installation
from weave_cli.deploy.image.collect import FileTree, collect_tree
from weave_cli.deploy.image.libraries import Libraries


def test_plain_file_keeps_its_path(tmp_path: Path) -> None:
    file = tmp_path / "directory" / "file"
    file.parent.mkdir()
    file.write_text("")
    tree = FileTree()
    assert tree.add(file) == file
    assert (tree.files, tree.links) == ({file}, {})


def test_every_symlink_in_the_path_is_kept(tmp_path: Path) -> None:
    """Like /sbin/iptables on Debian: symlinks for the directory, to alternatives, and to the program."""
    (tmp_path / "usr" / "sbin").mkdir(parents=True)
    (tmp_path / "etc").mkdir()
    program = tmp_path / "usr" / "sbin" / "multi"
    program.write_text("")
    (tmp_path / "sbin").symlink_to("usr/sbin")
    (tmp_path / "etc" / "iptables").symlink_to(tmp_path / "usr" / "sbin" / "multi")
    (tmp_path / "usr" / "sbin" / "iptables").symlink_to("../../etc/iptables")
    tree = FileTree()
    assert tree.add(tmp_path / "sbin" / "iptables") == program
    assert tree.files == {program}
    assert tree.links == {
        tmp_path / "sbin": "usr/sbin",
        tmp_path / "usr" / "sbin" / "iptables": "../../etc/iptables",
        tmp_path / "etc" / "iptables": str(program),
    }


def test_parent_of_a_symlink_is_the_parent_of_its_target(tmp_path: Path) -> None:
    (tmp_path / "real" / "deep").mkdir(parents=True)
    file = tmp_path / "real" / "file"
    file.write_text("")
    (tmp_path / "short").symlink_to("real/deep")
    assert FileTree().add(tmp_path / "short" / ".." / "file") == file


@pytest.fixture
def no_iptables(monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests cover only Python, and the test machine may lack iptables."""
    monkeypatch.setattr(installation, "find_host_programs", list)


@pytest.mark.usefixtures("no_iptables")
def test_tree_contains_interpreter_library_dependencies_and_weave() -> None:
    import aiohttp
    import multidict

    tree = collect_tree()
    python = installation.find_interpreter().resolve()
    for file in (__import__("asyncio").__file__, aiohttp.__file__, multidict.__file__, collect.__file__):
        assert Path(str(file)).resolve() in tree.files
    assert python in tree.files
    assert tree.links[Path("/weave/bin/python")] == str(python)
    assert not any("pytest" in path.parts or path.suffix == ".pyc" for path in tree.files)
    assert not any(path.is_symlink() for path in tree.files)


@pytest.mark.usefixtures("no_iptables")
def test_interpreter_without_its_library_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    python = installation.find_interpreter().resolve()
    incomplete = Libraries(paths=frozenset(), missing={"libnowhere.so.1": python})
    monkeypatch.setattr(collect, "find_libraries", lambda *_: incomplete)
    with pytest.raises(HostError, match=r"libnowhere\.so\.1"):
        collect_tree()


@pytest.mark.usefixtures("no_iptables")
def test_extension_module_with_a_missing_library_is_tolerated(monkeypatch: pytest.MonkeyPatch) -> None:
    incomplete = Libraries(paths=frozenset(), missing={"libnowhere.so.1": Path("/usr/lib/python3/rare.so")})
    monkeypatch.setattr(collect, "find_libraries", lambda *_: incomplete)
    assert collect_tree().files
