"""The version of the Go router under test, and how versions differ in startup and API."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Final

#: The environment variable with the path of the Go router.
WEAVER: Final = "WEAVER"

#: Disables the Go router's online version check.
ENVIRONMENT: Final[Mapping[str, str]] = {"CHECKPOINT_DISABLE": "1"}

_VERSION_LINE: Final = re.compile(r"weave (?:router )?(\d+)\.(\d+)\.(\d+)")


@dataclass(frozen=True, slots=True, order=True)
class GoVersion:
    """A release of the Go router, 1.4.0 or later."""

    major: int
    minor: int
    patch: int

    @property
    def creates_bridge(self) -> bool:
        """In older versions the launch script created the bridge and passed an interface to the router."""
        return self >= GoVersion(2, 0, 0)

    @property
    def keeps_addresses(self) -> bool:
        """Older versions forgot their addresses on restart, and the launch script claimed them again.

        Their API took no prefix length in claims, and did not report what a takeover transferred.
        """
        return self >= GoVersion(1, 5, 0)

    @property
    def halves_ranges(self) -> bool:
        """Older versions split the initial range into equal parts; ours halves it repeatedly."""
        return self >= GoVersion(1, 6, 0)

    @property
    def lists_addresses(self) -> bool:
        """Whether the API can list all allocated addresses."""
        return self >= GoVersion(2, 0, 0)


@cache
def go_version() -> GoVersion:
    """Return the version that the program at $WEAVER reports."""
    output = subprocess.run(
        [os.environ[WEAVER], "--version"],
        env={**os.environ, **ENVIRONMENT},
        capture_output=True,
        text=True,
        timeout=10,
        check=True,
    ).stdout
    match = _VERSION_LINE.match(output)
    assert match, f"{os.environ[WEAVER]} is not a Weave Net router: it printed {output!r}"
    return GoVersion(*map(int, match.groups()))
