from __future__ import annotations

import asyncio
from collections.abc import Container

from tests.fakes.until import until
from weave_cli.base.names import PeerName
from weave_cli.router.peers.neighbour_monitor import NeighbourMonitor

ONE = PeerName(1)


class Harness:
    """A monitor whose neighbours are `connections`; records its callbacks in `events`."""

    def __init__(self) -> None:
        self.connections: list[tuple[PeerName, float, int]] = []
        self.reads = 0
        self.events: list[tuple[str, frozenset[PeerName]]] = []
        self.still_silent: list[frozenset[PeerName]] = []
        self.monitor = NeighbourMonitor(
            self._read,
            lambda name: "host1",
            on_silent=lambda names: self.events.append(("silent", names)),
            on_change=lambda names: self.events.append(("change", names)),
            while_silent=self.still_silent.append,
        )

    def _read(self, excluded: Container[PeerName]) -> list[tuple[PeerName, float, int]]:
        self.reads += 1
        return [row for row in self.connections if row[0] not in excluded]


async def test_each_change_is_reported_once() -> None:
    harness = Harness()
    harness.connections = [(ONE, 2.0, 1)]
    harness.monitor.watch()
    assert not harness.events
    harness.connections = [(ONE, 2.3, 2)]
    await until(lambda: harness.events)
    harness.connections = [(ONE, 0.0, 0)]
    await until(lambda: len(harness.events) == 3)
    assert harness.events == [("change", {ONE}), ("silent", {ONE}), ("change", frozenset())]
    harness.monitor.stop()


async def test_timer_runs_only_while_there_are_connections() -> None:
    harness = Harness()
    harness.monitor.watch()
    await asyncio.sleep(0.3)
    assert harness.reads == 1
    harness.connections = [(ONE, 2.1, 1)]
    harness.monitor.watch()
    harness.monitor.watch()
    await until(lambda: harness.reads == 3)
    harness.monitor.stop()
    harness.monitor.watch()
    await asyncio.sleep(0.3)
    assert harness.reads == 3


async def test_silent_neighbours_are_reported_repeatedly() -> None:
    harness = Harness()
    harness.connections = [(ONE, 2.3, 2)]
    harness.monitor.watch()
    await until(lambda: len(harness.still_silent) == 2)
    assert harness.still_silent == [{ONE}, {ONE}]
    harness.monitor.stop()
