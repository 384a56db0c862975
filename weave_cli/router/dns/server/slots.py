"""Limits the queries that weaveDNS cannot answer at once."""

from __future__ import annotations

import logging
import math
import threading
from collections import Counter
from collections.abc import Callable
from typing import Final

from weave_cli.base.clock import read_steady

log = logging.getLogger(__name__)

#: A client may hold this many slots for each free one, so that some always remain for other clients.
_HELD_PER_FREE: Final = 3
_LOG_INTERVAL_S: Final = 60.0


class Slots:
    """A semaphore whose capacity may change. Thread-safe, and never waits for a free slot."""

    def __init__(self, find_capacity: Callable[[], int]) -> None:
        self._find_capacity = find_capacity
        self._lock = threading.Lock()
        self._held: Counter[str] = Counter()
        self._logged_at = -math.inf

    def take(self, client: str) -> bool:
        """Take a slot; False if none is free, or if the client has its share."""
        capacity = self._find_capacity()
        with self._lock:
            if self._held[client] < _HELD_PER_FREE * (capacity - self._held.total()):
                self._held[client] += 1
                return True
            if (now := read_steady()) >= self._logged_at + _LOG_INTERVAL_S:
                self._logged_at = now
                ((busiest, count),) = self._held.most_common(1)
                log.warning("weaveDNS is failing queries: client %s has %d unanswered ones", busiest, count)
            return False

    def release(self, client: str) -> None:
        with self._lock:
            self._held[client] -= 1
            if not self._held[client]:
                del self._held[client]
