"""`git status` stays clean."""

import shutil

import pytest

from tests.unit.cli.place.helpers import commit, git, write
from weave_cli.cli.place.files import ProjectFile, writing
from weave_cli.cli.place.git import Git

_NAMES = ["compose.override.yaml", ".weave-before.yaml"]


def exclude(names, former=()):
    edits = dict(Git().exclude(names, former=former))
    with writing(edits, ProjectFile("compose.yaml")):
        return edits


@pytest.mark.parametrize("folder", [".", "stacks/shop", "a [b]* é"])
def test_files_are_hidden_once_and_shown_again(repository, monkeypatch, folder):
    commit({f"{folder}/compose.yaml": ""})
    write({".git/info/exclude": "*.swp", "other/compose.override.yaml": ""})
    monkeypatch.chdir(folder)
    write(dict.fromkeys(_NAMES, ""))
    assert exclude(_NAMES)
    assert git("status", "--porcelain") == "?? other/\n"
    assert not exclude(_NAMES, former=_NAMES)
    exclude([], former=_NAMES)
    assert (repository / ".git/info/exclude").read_text() == "*.swp\n"


def test_ignored_files_need_no_entry(repository):
    commit({"compose.yaml": "", ".gitignore": "*.override.yaml\n.weave-*\n"})
    assert not exclude(_NAMES)


@pytest.mark.parametrize("kind", ["no info directory", "worktree"])
def test_other_kinds_of_checkout(repository, monkeypatch, kind):
    commit({"compose.yaml": ""})
    shutil.rmtree(".git/info", ignore_errors=True)
    if kind == "worktree":
        git("worktree", "add", "../tree")
        monkeypatch.chdir("../tree")
    write(dict.fromkeys(_NAMES, ""))
    exclude(_NAMES)
    assert git("status", "--porcelain") == ""


def test_without_a_repository_nothing_is_tracked(directory):
    write({"compose.yaml": "a"})
    assert not (exclude(_NAMES) or Git().is_tracked("compose.yaml") or Git().read_tracked("compose.yaml"))


def test_git_is_optional(repository, mocker):
    commit({"compose.yaml": "a"})
    assert Git().read_tracked("compose.yaml") == "a"
    mocker.patch("weave_cli.cli.place.git.find_program", return_value=None)
    assert not (exclude(_NAMES) or Git().is_tracked("compose.yaml"))
