"""Users and package managers tell releases apart by the version number."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

from tests.releases import RELEASES, read_git
from weave_cli import __version__

_ROOT = Path(__file__).parents[2]


def _parse(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def test_changed_code_has_a_higher_version_than_the_last_release() -> None:
    last = RELEASES[-1]
    released = tomllib.loads(read_git("show", f"{last}:pyproject.toml").decode())["project"]["version"]
    is_changed = bool(read_git("diff", "--name-only", last, "--", "weave_cli"))
    assert not is_changed or _parse(__version__) > _parse(released), f"{last} was released as {released}"


def test_package_metadata_and_changelog_have_the_same_version() -> None:
    assert tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]["version"] == __version__
    assert (
        re.findall(r"^## \[(\d.*?)\]", (_ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == __version__
    )
