"""The daemons' event loop, whose timers use the steady clock."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from weave_cli.base.clock import read_steady


class _SteadyLoop(asyncio.SelectorEventLoop):
    """After a suspend, all overdue timers fire at the loop's next wake-up."""

    def time(self) -> float:
        return read_steady()


def run_event_loop(main: Coroutine[Any, Any, None]) -> None:
    """Like `asyncio.run`, whose own clock stands still during a suspend."""
    with asyncio.Runner(loop_factory=_SteadyLoop) as runner:
        runner.run(main)
