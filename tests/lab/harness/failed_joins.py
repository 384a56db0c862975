"""Finds failed `Join` calls in an engine's log.

From version 29, Docker then deletes the network from the container's settings. Older engines keep it, so a
scenario would pass on them. Every test therefore fails on such a line, unless it is marked `breaks_join`.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

#: Docker also logs each attempt that it is about to repeat.
_FAILURE: Final = re.compile(r"^(?!.*, retrying in ).*NetworkDriver\.Join\b.*", re.MULTILINE)


class FailedJoins:
    """Collects the lines of one host, even across a replacement of its disk."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._position = 0
        self._lines: list[str] = []

    def take(self) -> list[str]:
        """Return the lines that were logged since the last call."""
        self._read()
        lines, self._lines = self._lines, []
        return lines

    def before_erasing(self) -> None:
        self._read()
        self._position = 0

    def _read(self) -> None:
        content = self._log.read_bytes() if self._log.exists() else b""
        self._lines += _FAILURE.findall(content[self._position :].decode(errors="replace"))
        self._position = len(content)
