"""Earlier releases, read from the history of this repository."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

from tests.prerequisites import require, require_program

_ROOT: Final = Path(__file__).parents[1]

#: The commit of each release and its version, oldest first. Add one after each release.
VERSIONS: Final = {
    "1ecd1d5": "0.1.0",
    "aa0c403": "0.2.0",
    "6a8932c": "0.2.0",
    "509b180b": "0.3.0",
    "ec73f0df": "0.4.0",
    "cd061dc1": "0.5.0",
    "05063b79": "0.6.0",
    "516f65ce": "0.7.0",
    "6a369167": "0.8.0",
    "0e1c3440": "0.9.0",
    "942d1a49": "0.10.0",
    "964e9d80": "0.10.1",
    "16d81648": "0.10.2",
    "fd6526b6": "0.10.3",
    "6cb0f3da": "0.11.0",
}
RELEASES: Final = tuple(VERSIONS)
#: The releases on both sides of the limit for routers in the mesh.
NEWEST_REFUSED: Final = "516f65ce"
OLDEST_ACCEPTED: Final = "6a369167"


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
