"""Users and package managers tell releases apart by the version number."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

from tests.releases import RELEASES, VERSIONS, read_git
from weave_cli import __version__

_ROOT = Path(__file__).parents[2]


def _parse(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def test_changed_code_has_a_higher_version_than_the_last_release() -> None:
    last = RELEASES[-1]
    released = VERSIONS[last]
    is_changed = bool(read_git("diff", "--name-only", last, "--", "weave_cli"))
    assert not is_changed or _parse(__version__) > _parse(released), f"{last} was released as {released}"


def test_earlier_releases_are_listed_with_their_versions() -> None:
    for commit, version in VERSIONS.items():
        assert f'__version__ = "{version}"' in read_git("show", f"{commit}:weave_cli/__init__.py").decode()


def test_the_package_takes_its_version_from_the_module() -> None:
    settings = tomllib.loads((_ROOT / "pyproject.toml").read_text())
    assert "version" in settings["project"]["dynamic"]
    assert settings["tool"]["hatch"]["version"] == {"path": "weave_cli/__init__.py"}


def test_the_changelog_begins_with_this_version() -> None:
    assert (
        re.findall(r"^## \[(\d.*?)\]", (_ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == __version__
    )
