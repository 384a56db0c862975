from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from weave_cli.base.settings import read_settings
from weave_cli.engine import lookup
from weave_cli.local import builds
from weave_cli.local.builds import list_versions


def test_versions_come_from_running_containers_else_from_the_image(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.add_ours("weave").labels["works.weave"] = "0.0.9"
    monkeypatch.setattr(lookup, "has_image", lambda *_: True)
    monkeypatch.setattr(builds, "__version__", "0.2.0")
    assert list(list_versions(read_settings({}), FakeReporter())) == [
        ("router", "0.0.9"),
        ("plugin", "0.2.0"),
        ("proxy", "0.2.0"),
    ]


def test_missing_image_is_reported_and_skipped(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lookup, "has_image", lambda *_: False)
    reporter = FakeReporter()
    assert list(list_versions(read_settings({}), reporter)) == []
    assert len(reporter.notices) == 3
