"""A new release of a dependency can change its internals, so weave limits those whose internals it uses."""

from __future__ import annotations

import re
from importlib import metadata
from pathlib import Path

from tests.pythons.matrix import oldest_releases

_ROOT = Path(__file__).parents[2]
_LIMIT = re.compile(r'^ +"([\w-]+)[^"]*,<[^"]+",(?: # (\S+))?', re.MULTILINE)
_PRIVATE_IMPORT = re.compile(
    r"^\s*(?:from|import) (\w+)(?:[\w.]*\._[a-z]|\S* import (?:.*, )?_[a-z])", re.MULTILINE
)


def _read_limits() -> dict[str, str]:
    """Map each dependency with an upper limit to the file that its comment names as the reason."""
    return dict(_LIMIT.findall((_ROOT / "pyproject.toml").read_text()))


def test_a_dependency_whose_private_names_are_imported_has_an_upper_limit() -> None:
    sources = (path.read_text() for path in (_ROOT / "weave_cli").rglob("*.py"))
    packages = {name for text in sources for name in _PRIVATE_IMPORT.findall(text)} - {"weave_cli"}
    distributions = metadata.packages_distributions()
    used = {name.lower() for package in packages for name in distributions.get(package, ())}
    assert used and used <= _read_limits().keys()


def test_each_upper_limit_names_a_file_that_uses_the_dependency() -> None:
    for name, file in _read_limits().items():
        path = _ROOT / "weave_cli" / file
        assert path.is_file() and name.removeprefix("py") in path.read_text(), name


def test_each_dependency_has_a_lower_limit_that_the_release_tests_can_install() -> None:
    required = [line for line in metadata.requires("weave-cli") if "extra ==" not in line]
    assert len(oldest_releases()) == len(required)
