"""Partially connected meshes of random shape, with failing links and restarting routers."""

from __future__ import annotations

import random

import pytest

from tests.fakes.gossip import words
from tests.fakes.network import FakeNetwork, Station
from tests.sim.seeds import with_seeds

pytestmark = pytest.mark.sim

_COUNT = 9
_STEPS = 40


class Cables(FakeNetwork):
    """Stations that reach each other only over the given cables."""

    def __init__(self, seed: int, *, discovery: bool) -> None:
        super().__init__(seed, discovery=discovery)
        # Separate from the network's generator, which the stations consume.
        self.scenario_rng = random.Random(seed)
        pairs = [(low, high) for high in range(2, _COUNT + 1) for low in range(1, high)]
        tree = {(self.scenario_rng.randrange(1, high), high) for high in range(2, _COUNT + 1)}
        self.cables = tree | set(self.scenario_rng.sample(pairs, 4))
        self.pulled: set[tuple[int, int]] = set()
        self.add(_COUNT)
        for low, high in sorted(self.cables):
            self.connect(high, low)

    def _can_reach(self, first: Station, second: Station) -> bool:
        pair = (min(first.number, second.number), max(first.number, second.number))
        return pair in self.cables - self.pulled and super()._can_reach(first, second)

    def pull(self, pair: tuple[int, int]) -> None:
        """Unplug a cable; both ends notice within a second."""
        self.pulled.add(pair)
        for end in self._open_ends():
            if {end.station.number, end.other.station.number} == set(pair):
                self._later(self.rng.uniform(0, 1), self._lose(end, "read timed out"))

    def reboot(self, number: int) -> None:
        """Restart a router with the same list of peers."""
        self.restart(number)
        for low, high in sorted(self.cables):
            if number in (low, high):
                self.connect(high, low)

    def disturb(self) -> None:
        """Cause one random failure or repair, or broadcast a word."""
        match self.scenario_rng.randrange(6):
            case 0:
                self.pull(self.scenario_rng.choice(sorted(self.cables)))
            case 1 if self.pulled:
                self.pulled.discard(self.scenario_rng.choice(sorted(self.pulled)))
            case 2:
                self.reboot(self.scenario_rng.randint(1, _COUNT))
            case 3:
                self.cut(*self.scenario_rng.choice(sorted(self.cables)))
            case _:
                station = self.stations[self.scenario_rng.randint(1, _COUNT)]
                text = f"word {self.scenario_rng.randrange(1000)}"
                station.words.known.add(text)
                station.channel.broadcast(words(text))
                self.drain(station)

    def is_converged(self) -> bool:
        """Whether every cable carries a connection and all stations agree on the topology."""
        neighbours = {
            number: {sum(pair) - number for pair in self.cables if number in pair} for number in self.stations
        }
        return all(
            station.neighbours == neighbours[number] for number, station in self.stations.items()
        ) and (self.agrees_on_topology() and len(self.stations[1].node.peers()) == _COUNT)


@pytest.mark.parametrize("discovery", [True, False], ids=["discovery", "without"])
@with_seeds(range(8), usual=2)
def test_mesh_converges_after_failures_and_delivers_each_message_once(seed: int, discovery: bool) -> None:
    network = Cables(seed, discovery=discovery)
    assert network.run_until(network.is_converged, 120)
    for _ in range(_STEPS):
        network.disturb()
        network.run_for(network.scenario_rng.choice([0.05, 0.5, 3, 20]))
    network.pulled.clear()
    assert network.run_until(network.is_converged, 600, every_s=1)
    network.run_for(65)
    known = [station.words.known for station in network.stations.values()]
    assert all(words_known == known[0] for words_known in known)
    for number, station in network.stations.items():
        station.words.broadcasts.clear()
        station.channel.broadcast(words(f"last of {number}"))
        network.drain(station)
    network.run_for(2)
    for number, station in network.stations.items():
        received = sorted(text for _, texts in station.words.broadcasts for text in texts)
        assert received == [f"last of {other}" for other in range(1, _COUNT + 1) if other != number]
    # Unicasts are routed between any two stations.
    for number, station in network.stations.items():
        for other in network.stations.values():
            if other is not station:
                assert station.channel.unicast(other.name, b"from %d" % number)
        network.drain(station)
    network.run_for(2)
    for station in network.stations.values():
        unicasts = sorted(data for _, data in station.words.unicasts)
        assert unicasts[-(_COUNT - 1) :] == [
            b"from %d" % other for other in range(1, _COUNT + 1) if other != station.number
        ]


@pytest.mark.parametrize(("seed", "count", "delay_s"), [(4, 12, 0.2), (0, 10, 0.3), (1, 10, 0.3)])
def test_updates_about_a_dead_peer_do_not_circulate_forever_in_a_ring(
    seed: int, count: int, delay_s: float
) -> None:
    """To a router that has forgotten a peer its updates look new, and a slow ring may deliver them late."""
    network = FakeNetwork(seed, delay_s=delay_s, discovery=False)
    network.spread = 2
    network.add(count)
    for number in range(2, count + 1):
        network.connect(number, number - 1)
    network.connect(1, count)
    network.run_for(60)
    first = network.rng.randrange(1, count + 1)
    dead = network.add(1)[0]
    network.connect(dead.number, first, first % count + 1)
    network.run_for(60)
    network.stop(dead.number)
    network.run_for(70)
    running = [station for station in network.stations.values() if station.is_up]
    assert not [station.number for station in running if station.node.is_known(dead.name)]
