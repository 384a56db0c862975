"""The spec files that make Docker fail fast while the plugin is stopped."""

from __future__ import annotations

import json
from pathlib import Path

from tests.fakes.reporter import FakeReporter
from weave_cli.base.names import ABSENCE_FILE
from weave_cli.deploy.plugin_fallback import install_failfast_spec, list_failfast_specs, remove_failfast_spec


def test_failfast_spec_names_a_missing_certificate(tmp_path: Path) -> None:
    directory = tmp_path / "docker/plugins"
    install_failfast_spec(FakeReporter(), directory=directory)
    install_failfast_spec(FakeReporter(), directory=directory)
    assert sorted(path.name for path in directory.iterdir()) == ["weave.json", "weavemesh.json"]
    spec = json.loads((directory / "weavemesh.json").read_text())
    assert spec["Name"] == "weavemesh"
    assert spec["TLSConfig"]["CAFile"] == ABSENCE_FILE
    assert not Path(ABSENCE_FILE).exists()


def test_foreign_spec_is_kept(tmp_path: Path) -> None:
    (tmp_path / "weave.json").write_text("{}")
    install_failfast_spec(FakeReporter(), directory=tmp_path)
    assert [path.name for path in list_failfast_specs(directory=tmp_path)] == ["weavemesh.json"]
    remove_failfast_spec(directory=tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["weave.json"]
    assert (tmp_path / "weave.json").read_text() == "{}"


def test_read_only_directory_is_a_warning(tmp_path: Path) -> None:
    (tmp_path / "docker").write_text("")
    reporter = FakeReporter()
    install_failfast_spec(reporter, directory=tmp_path / "docker/plugins")
    assert [notice.partition(":")[0] for notice in reporter.notices] == ["WARNING"]
    assert "Not a directory" in reporter.notices[0]


def test_removing_missing_specs_succeeds(tmp_path: Path) -> None:
    remove_failfast_spec(directory=tmp_path / "none")
    assert list_failfast_specs(directory=tmp_path / "none") == []
