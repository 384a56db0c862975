"""Limits log lines that remote hosts can trigger, so that they cannot fill the log.

Runs in the event loop's thread.
"""

from __future__ import annotations

import asyncio
import logging
import re
from dataclasses import dataclass
from typing import Final

INTERVAL_S: Final = 30.0
_MAX_LINES: Final = 3
#: Further kinds of messages share one counter.
_MAX_KINDS: Final = 64
_VALUE: Final = re.compile(r"[^A-Za-z -]")


def message_kind(source: str, text: str) -> str:
    """Return a key that is equal for messages from one source that differ only in their values."""
    return f"{source} {_VALUE.split(text, maxsplit=1)[0]}"


@dataclass(slots=True)
class _Counter:
    logged: int = 0
    suppressed: int = 0
    last: str = ""


class RateLimitedLog:
    """Logs three messages of each kind per interval, then one summary of the rest."""

    def __init__(self, log: logging.Logger, level: int, *, interval_s: float = INTERVAL_S) -> None:
        self._log = log
        self._level = level
        self._interval_s = interval_s
        self._kinds: dict[str, _Counter] = {}

    def log(self, kind: str, text: str) -> None:
        """Log `text` unless its kind has reached the limit. The kind may come from untrusted input."""
        if kind not in self._kinds:
            kind = kind if len(self._kinds) < _MAX_KINDS else ""
        counter = self._kinds.get(kind)
        if counter is None:
            counter = self._kinds[kind] = _Counter()
            asyncio.get_running_loop().call_later(self._interval_s, self._flush, kind)
        if counter.logged < _MAX_LINES:
            counter.logged += 1
            self._log.log(self._level, "%s", text)
        else:
            counter.suppressed += 1
            counter.last = text

    def _flush(self, kind: str) -> None:
        counter = self._kinds.pop(kind)
        if counter.suppressed:
            self._log.log(
                self._level,
                "%s (and %d more of this kind in %.0f s)",
                counter.last,
                counter.suppressed - 1,
                self._interval_s,
            )
