from __future__ import annotations

import asyncio
import logging

import pytest

from weave_cli.daemon.rate_limited_log import RateLimitedLog, message_kind

log = logging.getLogger("tests.rate_limited")


def lines(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records]


async def test_three_lines_are_logged_then_a_summary(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    limited = RateLimitedLog(log, logging.INFO, interval_s=0.05)
    for number in range(1000):
        limited.log("192.0.2.1", f"refused {number}")
    limited.log("192.0.2.2", "wrong password")
    assert lines(caplog) == ["refused 0", "refused 1", "refused 2", "wrong password"]
    await asyncio.sleep(0.2)
    assert lines(caplog)[4:] == ["refused 999 (and 996 more of this kind in 0 s)"]
    limited.log("192.0.2.1", "refused again")
    assert lines(caplog)[5:] == ["refused again"]


def test_kind_ignores_the_values_in_a_message() -> None:
    long, longer = (
        message_kind("192.0.2.1", f"message of {size} bytes exceeds the limit") for size in (7, 99)
    )
    assert long == longer != message_kind("192.0.2.1", "not the weave protocol")
    assert long != message_kind("192.0.2.2", "message of 7 bytes exceeds the limit")


async def test_kinds_beyond_the_limit_share_a_counter(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    limited = RateLimitedLog(log, logging.INFO, interval_s=60)
    for number in range(100_000):
        limited.log(f"address {number}", "refused")
    assert len(lines(caplog)) == 64 + 3
