"""Delays between attempts that grow up to a limit. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class Backoff:
    first_s: float
    max_s: float
    factor: float = 2.0
    delay_s: float = field(init=False)
    """The current delay."""

    def __post_init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.delay_s = self.first_s

    def grow(self) -> None:
        self.delay_s = min(self.delay_s * self.factor, self.max_s)

    def take(self) -> float:
        """Return the current delay, and make the next one longer."""
        delay_s = self.delay_s
        self.grow()
        return delay_s

    def shorten(self, limit_s: float) -> None:
        """Limit the current delay. Later ones grow from there."""
        self.delay_s = min(self.delay_s, limit_s)
