from __future__ import annotations

from pathlib import Path

import pytest

from tests.prerequisites import require_program
from tests.unit.cli.place.helpers import git


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty current directory, without the user's settings for Git and Compose."""
    path = tmp_path.resolve() / "shop"
    path.mkdir()
    monkeypatch.chdir(path)
    for name in ("COMPOSE_FILE", "GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"):
        monkeypatch.delenv(name, raising=False)
    for name in ("HOME", "XDG_CONFIG_HOME", "GIT_CEILING_DIRECTORIES"):
        monkeypatch.setenv(name, str(path.parent))
    return path


@pytest.fixture
def repository(directory: Path) -> Path:
    require_program("git")
    git("init")
    return directory
