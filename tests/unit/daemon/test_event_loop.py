"""The daemons' event loop."""

import asyncio
import time

from weave_cli.daemon.event_loop import run_event_loop


def test_timers_count_the_time_of_a_suspend(monkeypatch):
    read_clock = time.clock_gettime

    def read_after_suspend(clock):
        return read_clock(clock) + (3600 if clock == time.CLOCK_BOOTTIME else 0)

    async def suspend():
        fired = []
        for delay_s in (3000, 4000):
            asyncio.get_running_loop().call_later(delay_s, fired.append, delay_s)
        monkeypatch.setattr(time, "clock_gettime", read_after_suspend)
        await asyncio.sleep(0.001)
        assert fired == [3000]

    run_event_loop(suspend())
