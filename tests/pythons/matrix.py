"""The Python versions and dependency versions that the unit and surface tests run with."""

from __future__ import annotations

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

REPOSITORY: Final = Path(__file__).parents[2]


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """`suite` is the Debian release that provides this Python; if None, it is found on this machine."""

    python: str
    suite: str | None = None
    oldest: bool = False
    """Use the oldest dependency versions that pyproject.toml allows, instead of the newest."""

    def __str__(self) -> str:
        return f"{self.python}-{'oldest' if self.oldest else 'newest'}"


ROWS: Final = (
    Row(python="3.11", oldest=True),
    Row(python="3.12"),
    Row(python="3.13", suite="trixie"),
    Row(python="3.14", suite="sid"),
    Row(python="3.14", suite="sid", oldest=True),
    Row(python="3.15"),
)


def oldest_releases() -> list[str]:
    """The lower bounds of pyproject.toml, as constraints for pip."""
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
    constraints = []
    for requirement in project["dependencies"]:
        bound = re.fullmatch(r"([\w.-]+)>=([\w.]+)(,<[\w.]+)?", requirement)
        if bound is None:
            raise ValueError(f"pyproject.toml: {requirement!r} has no lower bound, or more than one")
        constraints.append(f"{bound[1]}=={bound[2]}")
    return constraints
