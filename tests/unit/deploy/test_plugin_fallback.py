"""The spec files that make Docker fail fast while the plugin is stopped."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import ABSENCE_FILE
from weave_cli.deploy.plugin_fallback import install_failfast_spec, list_failfast_specs, remove_failfast_spec


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Docker's directory of spec files; initially missing."""
    monkeypatch.setattr("weave_cli.base.host_files.host_root", lambda: str(tmp_path))
    return tmp_path / "etc/docker/plugins"


def test_failfast_spec_names_a_missing_certificate(directory: Path) -> None:
    install_failfast_spec(FakeReporter())
    install_failfast_spec(FakeReporter())
    assert sorted(path.name for path in directory.iterdir()) == ["weave.json", "weavemesh.json"]
    spec = json.loads((directory / "weavemesh.json").read_text())
    assert spec["Name"] == "weavemesh"
    assert spec["TLSConfig"]["CAFile"] == ABSENCE_FILE
    assert not Path(ABSENCE_FILE).exists()


def test_foreign_spec_is_kept(directory: Path) -> None:
    directory.mkdir(parents=True)
    (directory / "weave.json").write_text("{}")
    install_failfast_spec(FakeReporter())
    assert [path.name for path in list_failfast_specs()] == ["weavemesh.json"]
    remove_failfast_spec()
    assert [path.name for path in directory.iterdir()] == ["weave.json"]
    assert (directory / "weave.json").read_text() == "{}"


def test_read_only_directory_is_a_warning(directory: Path) -> None:
    directory.parents[1].write_text("")
    reporter = FakeReporter()
    install_failfast_spec(reporter)
    assert [notice.partition(":")[0] for notice in reporter.notices] == ["WARNING"]
    assert f"cannot write to {directory}" in reporter.notices[0]


def test_removing_missing_specs_succeeds(directory: Path) -> None:
    remove_failfast_spec()
    assert list_failfast_specs() == []
