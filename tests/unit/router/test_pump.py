"""The pump retries failed database writes."""

from __future__ import annotations

import asyncio
import logging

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


class _Sleeper:
    def next_wake(self) -> float | None:
        return 3600.0

    def on_wake(self, now: float) -> None: ...
