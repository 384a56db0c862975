"""Counts dropped frames by reason, and limits what is logged about them."""

from __future__ import annotations

import logging
from collections import Counter
from typing import Final

log = logging.getLogger(__name__)

SUMMARY_INTERVAL_S: Final = 30.0
#: How often to call `summarise` while there is something to log.
SUMMARY_CHECK_S: Final = 1.0


class DropCounter:
    """The first drop for a reason is logged with details, later ones as a number."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def count(self, reason: str, now: float, detail: str = "") -> None:
        """Count a drop; `reason` is one of a few texts, `detail` is free."""
        if now >= self._quiet_until.get(reason, now):
            log.info("dropped %s%s", reason, f": {detail}" if detail else "")
            self._quiet_until[reason] = now + SUMMARY_INTERVAL_S
        else:
            self._counts[reason] += 1

    def summarise(self, now: float) -> None:
        """Log how many more there were, for reasons that have been quiet long enough."""
        for reason, until in list(self._quiet_until.items()):
            if now >= until:
                del self._quiet_until[reason]
                if more := self._counts.pop(reason, 0):
                    log.info("dropped %d more in %.0f s: %s", more, SUMMARY_INTERVAL_S, reason)

    @property
    def is_quiet(self) -> bool:
        """Whether there is nothing left to log."""
        return not self._quiet_until
