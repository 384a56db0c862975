"""Limits the queries that weaveDNS cannot answer at once."""

from __future__ import annotations

import threading
from collections.abc import Callable


class Slots:
    """A semaphore whose capacity may change. Thread-safe, and never waits for a free slot."""

    def __init__(self, find_capacity: Callable[[], int]) -> None:
        self._find_capacity = find_capacity
        self._lock = threading.Lock()
        self._taken = 0

    def take(self) -> bool:
        """Take a slot; False if none is free."""
        capacity = self._find_capacity()
        with self._lock:
            if self._taken >= capacity:
                return False
            self._taken += 1
            return True

    def release(self) -> None:
        with self._lock:
            self._taken -= 1
