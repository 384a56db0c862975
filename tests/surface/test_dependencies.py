"""No installation may choose a release of a dependency with a known security hole."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

_PROJECT = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
_REQUIRED = {one.name: one.specifier for one in map(Requirement, _PROJECT["dependencies"])}


@pytest.mark.parametrize(
    ("name", "last_bad_release"),
    [
        ("aiohttp", "3.14.3"),  # GHSA-24c4-3p7v-29cm
        ("click", "8.3.2"),  # CVE-2026-7246
        ("pynacl", "1.6.1"),  # CVE-2025-69277
        ("requests", "2.32.5"),  # CVE-2026-25645
        ("urllib3", "2.7.0"),  # CVE-2026-97687, CVE-2026-97689
    ],
)
def test_releases_with_known_holes_are_excluded(name: str, last_bad_release: str) -> None:
    assert not _REQUIRED[name].contains(last_bad_release)


def test_untested_releases_of_the_docker_sdk_are_excluded() -> None:
    """containers/sdk.py sets private fields of the SDK. Test a new minor release before admitting it."""
    releases = ["7.0.0", "7.1.0", "7.2.0", "7.3.0", "8.0.0"]
    assert list(_REQUIRED["docker"].filter(releases)) == ["7.1.0", "7.2.0"]
