from __future__ import annotations

import io
import os
import py_compile
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.fakes.elf_files import make_elf
from weave_cli.base.errors import HostError
from weave_cli.deploy.image.collect import FileTree
from weave_cli.deploy.image.tarball import find_cached_code, tar_chunks


def _tar(tree: FileTree) -> bytes:
    return b"".join(tar_chunks(tree, lambda done, total: None))


def _open(data: bytes) -> tarfile.TarFile:
    return tarfile.open(fileobj=io.BytesIO(data))


def _tree(*files: Path) -> FileTree:
    tree = FileTree()
    for file in files:
        tree.add(file)
    return tree


def test_same_files_give_the_same_bytes_regardless_of_mtime(tmp_path: Path) -> None:
    one, two = tmp_path / "one", tmp_path / "two"
    one.write_text("1")
    two.write_text("2")
    before = _tar(_tree(one, two))
    os.utime(one, (1, 1))
    assert _tar(_tree(two, one)) == before
    two.write_text("3")
    assert _tar(_tree(one, two)) != before


def test_members_belong_to_root_and_have_no_mtime(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_text("")
    members = _open(_tar(_tree(file))).getmembers()
    assert {(member.uid, member.gid, member.mtime) for member in members} == {(0, 0, 0)}
    assert {"tmp", "weavedb", "etc/passwd", str(file)[1:]} <= {member.name for member in members}


def test_links_come_before_files_so_that_none_is_overwritten(tmp_path: Path) -> None:
    (tmp_path / "real").write_text("")
    (tmp_path / "a-link").symlink_to("real")
    with _open(_tar(_tree(tmp_path / "a-link"))) as tar:
        names = [member.name for member in tar.getmembers()]
        link = tar.getmember(str(tmp_path / "a-link")[1:])
    assert (link.type, link.linkname) == (tarfile.SYMTYPE, "real")
    assert names.index(link.name) < names.index(str(tmp_path / "real")[1:])


def test_programs_stay_executable_and_lose_debug_data(tmp_path: Path) -> None:
    program = tmp_path / "program"
    program.write_bytes(make_elf())
    program.chmod(0o4750)
    with _open(_tar(_tree(program))) as tar:
        member = tar.getmember(str(program)[1:])
    assert member.mode == 0o755
    assert member.size < program.stat().st_size


@pytest.mark.parametrize("has_cache", [True, False])
def test_bytecode_is_not_checked_against_its_source(tmp_path: Path, has_cache: bool) -> None:
    """Files in an image have no meaningful mtime, so checked bytecode would be recompiled."""
    source = tmp_path / "module.py"
    source.write_text("print('first')")
    if has_cache:
        py_compile.compile(str(source), doraise=True)
    unpacked = tmp_path / "unpacked"
    with _open(_tar(_tree(source))) as tar:
        tar.extraction_filter = getattr(tarfile, "data_filter", None)  # since Python 3.11.4
        tar.extractall(unpacked)
    copy = unpacked / str(source)[1:]
    copy.write_text("print('second')")
    script = f"import sys; sys.path.insert(0, {str(copy.parent)!r}); import module"
    result = subprocess.run([sys.executable, "-IB", "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout == "first\n"


def test_compiled_code_of_an_older_source_is_not_used(tmp_path: Path) -> None:
    source = tmp_path / "module.py"
    source.write_text("value = 1")
    py_compile.compile(str(source), doraise=True)
    assert find_cached_code(source, source.stat()) is not None
    source.write_text("value = 22")
    assert find_cached_code(source, source.stat()) is None


def test_invalid_python_is_not_compiled(tmp_path: Path) -> None:
    source = tmp_path / "template.py"
    source.write_text("{% not python %}")
    with _open(_tar(_tree(source))) as tar:
        assert not any(member.name.endswith(".pyc") for member in tar.getmembers())


def test_file_removed_during_the_build_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_text("")
    tree = _tree(file)
    file.unlink()
    with pytest.raises(HostError, match="No such file") as caught:
        _tar(tree)
    assert "weave setup" in str(caught.value.hint)


def test_large_tree_is_chunked_and_progress_is_reported(tmp_path: Path) -> None:
    for number in range(3):
        (tmp_path / str(number)).write_bytes(os.urandom(1 << 20))
    progress: list[tuple[int, int]] = []
    tree = _tree(*tmp_path.iterdir())
    chunks = list(tar_chunks(tree, lambda result, total: progress.append((result, total))))
    assert len(chunks) >= 3
    assert progress == [(1, 3), (2, 3), (3, 3)]
