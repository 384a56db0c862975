"""Earlier releases, read from the history of this repository."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

from tests.prerequisites import require, require_program

_ROOT: Final = Path(__file__).parents[1]

#: Commits, oldest first. Add one after each release.
RELEASES: Final = (
    "1ecd1d5",
    "aa0c403",
    "6a8932c",
    "509b180b",
    "ec73f0df",
    "cd061dc1",
    "05063b79",
    "516f65ce",
    "6a369167",
    "0e1c3440",
    "942d1a49",
    "964e9d80",
    "16d81648",
)


def read_git(*arguments: str) -> bytes:
    """The output of a git command. Skips the test in a source archive or a clone without the history."""
    require_program("git")
    has_history = (_ROOT / ".git").exists() and _run_git("rev-list", "--ignore-missing", "-n1", RELEASES[0])
    require(has_history, "a clone with the whole history")
    return _run_git(*arguments)


def _run_git(*arguments: str) -> bytes:
    # Tests run as root, also in a clone that belongs to a user.
    command = ["git", "-c", f"safe.directory={_ROOT}", "-C", str(_ROOT), *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout
