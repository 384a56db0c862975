"""All files change, or none."""

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.unit.cli.place.helpers import write
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.files import ProjectFile, writing

pytestmark = pytest.mark.usefixtures("directory")


def snapshot():
    return {path.name: (path.read_bytes(), path.stat().st_mode & 0o777) for path in Path().iterdir()}


@pytest.fixture
def edits(directory):
    write({"model": "", "changed": "\ufeffold\r\n", "removed": "old"})
    for name, mode in {"model": 0o750, "changed": 0o600, "removed": 0o664}.items():
        os.chmod(name, mode)
    return {ProjectFile("changed"): "new", ProjectFile("removed"): "", ProjectFile("created"): "new"}


def test_a_file_keeps_its_mode_and_a_new_one_follows_the_model(edits):
    with writing(edits, ProjectFile("model")):
        pass
    assert snapshot() == {"model": (b"", 0o750), "changed": (b"new", 0o600), "created": (b"new", 0o640)}


def test_all_files_are_restored_if_the_last_check_fails(edits):
    before = snapshot()
    with pytest.raises(ProjectError, match="wrong"), writing(edits, ProjectFile("model")):
        raise ProjectError("wrong")
    assert snapshot() == before


def test_all_files_are_restored_if_the_disk_is_full(edits, mocker):
    before, last = snapshot(), ProjectFile("last")
    mocker.patch.object(last, "write", side_effect=OSError(errno.ENOSPC, "No space"))
    with (
        pytest.raises(ProjectError, match="last: No space"),
        writing({**edits, last: "a"}, ProjectFile("model")),
    ):
        pass
    assert snapshot() == before


def test_a_file_that_was_changed_meanwhile_is_not_overwritten(edits):
    write({"created": "the user's"})
    before = snapshot()
    with pytest.raises(ProjectError, match="changed meanwhile"), writing(edits, ProjectFile("model")):
        pass
    assert snapshot() == before


@pytest.mark.parametrize("text", ["new", ""])
def test_a_symbolic_link_stays_one(text):
    write({"target": "old"})
    os.symlink("target", "link")
    with writing({ProjectFile("link"): text}, ProjectFile("target")):
        assert (os.readlink("link"), Path("target").read_text()) == ("target", text)


def test_encodings():
    write({"marked": "\ufeffa: 1"})
    assert ProjectFile("marked").text == "a: 1"
    Path("latin").write_bytes(b"A=\xe9\n")
    file = ProjectFile("latin")
    with pytest.raises(ProjectError, match="not encoded in UTF-8"):
        _ = file.text
    with writing({file: file.raw_text + "B=1\n"}, file):
        assert Path("latin").read_bytes() == b"A=\xe9\nB=1\n"


def test_the_size_is_limited():
    write({"limit": "#" * 2**20, "large": "#" * (2**20 + 1)})
    ProjectFile("limit")
    with pytest.raises(ProjectError, match="larger than 1 MiB"):
        ProjectFile("large")
    ProjectFile("new").check_size("#" * 2**20)
    with pytest.raises(ProjectError, match="would be larger than 1 MiB"):
        ProjectFile("new").check_size("#" * (2**20 + 1))


@pytest.mark.parametrize(("flags", "reason"), [(os.ST_RDONLY, "read-only"), (0, "no permission")])
def test_the_owner_is_not_blamed_for_a_read_only_disk(mocker, flags, reason):
    file = ProjectFile("missing/new")
    file.check_writable()
    mocker.patch("os.statvfs", return_value=SimpleNamespace(f_flag=flags))
    mocker.patch("os.access", return_value=False)
    with pytest.raises(ProjectError, match=reason) as caught:
        file.check_writable()
    assert ("owner" in caught.value.hint) == (not flags)
