from __future__ import annotations

import asyncio
from collections.abc import Container

from tests.fakes.until import until
from weave_cli.base.names import PeerName
from weave_cli.router.peers.neighbour_monitor import NeighbourMonitor

ONE = PeerName(1)


class Monitored:
    """A monitor whose neighbours are `connections`; keeps what it told."""

    def __init__(self) -> None:
        self.connections: list[tuple[PeerName, float, int]] = []
        self.reads = 0
        self.told: list[tuple[str, frozenset[PeerName]]] = []
        self.still_silent: list[frozenset[PeerName]] = []
        self.monitor = NeighbourMonitor(
            self._read,
            lambda name: "host1",
            on_silent=lambda names: self.told.append(("silent", names)),
            on_change=lambda names: self.told.append(("change", names)),
            while_silent=self.still_silent.append,
        )

    def _read(self, left_out: Container[PeerName]) -> list[tuple[PeerName, float, int]]:
        self.reads += 1
        return [one for one in self.connections if one[0] not in left_out]


async def test_changes_are_told_once() -> None:
    tested = Monitored()
    tested.connections = [(ONE, 2.0, 1)]
    tested.monitor.watch()
    assert not tested.told
    tested.connections = [(ONE, 2.3, 2)]
    await until(lambda: tested.told)
    tested.connections = [(ONE, 0.0, 0)]
    await until(lambda: len(tested.told) == 3)
    assert tested.told == [("change", {ONE}), ("silent", {ONE}), ("change", frozenset())]
    tested.monitor.stop()


async def test_it_wakes_only_while_there_are_connections() -> None:
    tested = Monitored()
    tested.monitor.watch()
    await asyncio.sleep(0.3)
    assert tested.reads == 1
    tested.connections = [(ONE, 2.1, 1)]
    tested.monitor.watch()
    tested.monitor.watch()
    await until(lambda: tested.reads == 3)
    tested.monitor.stop()
    tested.monitor.watch()
    await asyncio.sleep(0.3)
    assert tested.reads == 3


async def test_who_stays_silent_is_told_again_and_again() -> None:
    tested = Monitored()
    tested.connections = [(ONE, 2.3, 2)]
    tested.monitor.watch()
    await until(lambda: len(tested.still_silent) == 2)
    assert tested.still_silent == [{ONE}, {ONE}]
    tested.monitor.stop()
