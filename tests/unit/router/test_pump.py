"""The pump tries again after failed database writes and after exceptions."""

from __future__ import annotations

import asyncio
import logging
from unittest.mock import Mock

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import StoreError
from weave_cli.router import pump
from weave_cli.router.pump import Pump


async def test_router_logs_a_write_failure_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(pump, "_RETRY_S", 0.001)
    caplog.set_level(logging.INFO)
    attempts = 0

    def settle() -> None:
        nonlocal attempts
        attempts += 1
        if attempts < 5:
            raise StoreError("cannot write weave.db: database or disk is full", hint="Free some space.")

    running = Pump([_Sleeper()], lambda: 0.0, settle)
    running.run()
    await until(lambda: attempts >= 5)
    await asyncio.sleep(0)
    running.stop()
    assert caplog.messages == [
        "cannot write weave.db: database or disk is full. Free some space. Trying again",
        "the database can be written again",
    ]


async def test_a_run_that_was_scheduled_before_the_stop_does_nothing() -> None:
    settle = Mock()
    running = Pump([_Sleeper()], lambda: 0.0, settle)
    asyncio.get_running_loop().call_soon(running.run)
    running.stop()
    await asyncio.sleep(0)
    settle.assert_not_called()


async def test_failing_source_is_paused_while_the_others_go_on(
    quick_restarts: None, caplog: pytest.LogCaptureFixture
) -> None:
    now = 0.0
    broken = Mock(next_wake=lambda: 0.0, on_wake=Mock(side_effect=ValueError("a bug")))
    other = Mock(next_wake=lambda: 0.0)
    running = Pump([broken, other], lambda: now, lambda: None)
    running.run()
    await until(lambda: other.on_wake.call_count >= 3)
    assert broken.on_wake.call_count == 1 and "ValueError: a bug" in caplog.text
    now = 1.0
    await until(lambda: broken.on_wake.call_count == 2)
    running.stop()


class _Sleeper:
    def next_wake(self) -> float | None:
        return 3600.0

    def on_wake(self, now: float) -> None: ...
