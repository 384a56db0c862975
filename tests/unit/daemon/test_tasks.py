"""Timers that share wake-ups."""

from __future__ import annotations

import pytest

from weave_cli.base.clock import read_steady
from weave_cli.daemon.tasks import time_to_tick


def test_periodic_tasks_share_their_ticks(monkeypatch: pytest.MonkeyPatch) -> None:
    def read_ticks(now: float) -> list[float]:
        monkeypatch.setattr("weave_cli.daemon.tasks.read_steady", lambda: now)
        return [now + time_to_tick(interval_s) for interval_s in (10, 20)]

    tick = read_ticks(read_steady())[1]
    assert read_ticks(tick - 7) == pytest.approx([tick, tick], abs=1e-6)
    assert read_ticks(tick - 0.001) == pytest.approx([tick + 10, tick + 20], abs=1e-6)
