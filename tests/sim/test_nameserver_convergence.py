"""Ten registries on ten mesh nodes converge on the same names despite joins, restarts and partitions."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping

import pytest

from tests.fakes.mesh_nodes import peer_name
from tests.fakes.names import lookup
from tests.fakes.network import FakeNetwork, Station
from tests.fakes.old_node import OldNode
from tests.sim.seeds import with_seeds
from weave_cli.router.dns.registry.registry import CHANNEL, NameRegistry
from weave_cli.router.mesh import digests
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.wire.messages import Tag, decode_gossip, decode_unicast

pytestmark = pytest.mark.sim

_COUNT = 10


class NodeWithoutDigests(MeshNode):
    """Neither accepts nor sends digests, like the routers of 0.11.0."""

    def __init__(self, **options) -> None:
        super().__init__(**options)
        del self._channels._gossipers[digests.CHANNEL]
        self._channels._digests.offer = lambda *_: False

    def features(self) -> Mapping[str, str]:
        return {key: value for key, value in super().features().items() if key != digests.DIGESTS_FEATURE}


_MESHES = {"ours": (MeshNode,), "mixed": (MeshNode, MeshNode, NodeWithoutDigests, MeshNode, OldNode)}


class NamedNetwork(FakeNetwork):
    """The simulated network with a registry on every station; a restarted node gets an empty one."""

    def __init__(self, seed: int, *, discovery: bool = True) -> None:
        super().__init__(seed, discovery=discovery)
        self.registries: dict[int, NameRegistry] = {}
        self._nodes: dict[int, MeshNode] = {}
        #: The bytes of gossip and unicasts, by sender and channel.
        self.sent: Counter[tuple[int, str]] = Counter()

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        if tag != Tag.BROADCAST:
            decode = decode_unicast if tag == Tag.UNICAST else decode_gossip
            self.sent[station.number, decode(payload).channel] += len(payload)

    def drain(self, station: Station) -> None:
        if self._nodes.get(station.number) is not station.node:
            self._nodes[station.number] = station.node
            registry = NameRegistry(name=station.name, domain="weave.local.", directory=station.node)
            station.node.open_channel(CHANNEL, registry)
            self.registries[station.number] = registry
        super().drain(station)
        if station.forgotten:
            self.registries[station.number].peers_forgotten(station.forgotten, self.now)
            station.forgotten.clear()

    def announce(self, number: int, name: str) -> None:
        address = 0x0A200000 + number
        self.registries[number].add(f"{name}.weave.local.", f"{name}-{number}", address, self.now)
        self.drain(self.stations[number])

    def withdraw(self, number: int, name: str) -> None:
        self.registries[number].remove(container=f"{name}-{number}", now=self.now)
        self.drain(self.stations[number])

    def advance(self, seconds: float) -> None:
        """Run the nodes and the registries."""
        for _ in range(int(seconds)):
            self.run_for(1)
            for station in self.running():
                wake = self.registries[station.number].next_wake()
                if wake is not None and wake <= self.now:
                    self.registries[station.number].on_wake(self.now)
                    self.drain(station)

    def running(self) -> list[Station]:
        return [station for station in self.stations.values() if station.is_up]

    def owners_of(self, name: str, observer: int) -> set[int]:
        """The stations that a name resolves to, as seen by one station."""
        return {address - 0x0A200000 for address in lookup(self.registries[observer], f"{name}.weave.local.")}

    def agrees(self) -> bool:
        """True when all running registries hold the same entries in the same state."""
        tables = [self.registries[station.number].entries() for station in self.running()]
        return all(table == tables[0] for table in tables)


def mesh(seed: int, *, discovery: bool = True, kind: str = "ours") -> NamedNetwork:
    """Ten stations: with discovery a full mesh, else a ring."""
    network = NamedNetwork(seed, discovery=discovery)
    network.make_node = lambda number, **options: _MESHES[kind][number % len(_MESHES[kind])](**options)
    network.add(_COUNT)
    for number in range(2, _COUNT + 1):
        network.connect(number, number - 1)
    if not discovery:
        network.connect(1, _COUNT)
    network.advance(15)
    return network


@pytest.mark.parametrize(("seed", "discovery"), [(1, True), (2, False), (3, False)])
def test_added_and_removed_names_propagate_within_a_second(seed: int, discovery: bool) -> None:
    network = mesh(seed, discovery=discovery)
    for number in (1, 5):
        network.announce(number, "web")
    network.advance(1)
    assert all(network.owners_of("web", number) == {1, 5} for number in network.stations)
    network.withdraw(5, "web")
    network.advance(1)
    assert all(network.owners_of("web", number) == {1} for number in network.stations)


def test_name_added_before_the_mesh_knows_its_peer_propagates_soon() -> None:
    network = mesh(4, discovery=False)
    network.add(1)
    newcomer = _COUNT + 1
    network.connect(newcomer, 1)
    # Add names while the others learn of the new peer, which takes a fraction of a second.
    for step in range(20):
        network.run_for(0.02)
        network.announce(newcomer, f"early{step}")
    network.advance(6)
    for step in range(20):
        assert all(network.owners_of(f"early{step}", number) == {newcomer} for number in network.stations)


@pytest.mark.parametrize("kind", _MESHES)
@with_seeds(range(30, 36), usual=1)
def test_periodic_gossip_repairs_lost_broadcasts_in_one_round(seed: int, kind: str) -> None:
    network = mesh(seed, discovery=False, kind=kind)
    rng = random.Random(seed)
    for registry in network.registries.values():
        registry.channel.broadcast = lambda data: None
    for step in range(8):
        for number in rng.sample(sorted(network.stations), 3):
            (network.withdraw if step % 3 == 2 else network.announce)(number, f"web{rng.randrange(2)}")
        network.advance(31)  # the origin's next round; its neighbours relay what is new at once
        assert network.agrees()
    assert network.registries[1].entries()


def test_idle_gossip_does_not_grow_with_the_names() -> None:
    def count_bytes(names: int) -> int:
        network = mesh(1, discovery=False)
        for index in range(names):
            network.announce(1 + index % _COUNT, f"web{index}")
        network.advance(5)
        network.sent.clear()
        network.advance(90)
        assert not any(channel == CHANNEL for _, channel in network.sent)
        return network.sent.total()

    assert count_bytes(100) == count_bytes(1)


def test_only_routers_that_accept_digests_get_them() -> None:
    network = mesh(2, discovery=False, kind="mixed")
    network.announce(1, "web")
    network.advance(5)
    network.sent.clear()
    network.advance(30)
    assert {number for number, channel in network.sent if channel == digests.CHANNEL} >= {1, 5, 6, 10}
    # Both neighbours of station 3 are older routers.
    assert network.sent[3, CHANNEL] and not network.sent[3, digests.CHANNEL]


@pytest.mark.parametrize("kind", _MESHES)
@with_seeds(range(5, 9), usual=1)
def test_partitions_diverge_and_converge_after_healing(seed: int, kind: str) -> None:
    network = mesh(seed, kind=kind)
    for number in network.stations:
        network.announce(number, "web")
    network.advance(2)
    network.partition((1, 2, 3, 4, 5), (6, 7, 8, 9, 10))
    network.advance(60)
    assert network.owners_of("web", 1) == {1, 2, 3, 4, 5}
    assert network.owners_of("web", 10) == {6, 7, 8, 9, 10}
    network.withdraw(2, "web")
    network.announce(7, "db")
    network.heal()
    network.advance(700)
    assert network.agrees()
    assert all(
        network.owners_of("web", observer) == set(network.stations) - {2} for observer in network.stations
    )
    assert all(network.owners_of("db", observer) == {7} for observer in network.stations)


@pytest.mark.parametrize("seed", [1, 4, 7])
def test_names_do_not_wait_for_periodic_gossip_after_links_flap(seed: int) -> None:
    """A peer may seem to have left if the update about its lost link overtakes that about another link."""
    network = NamedNetwork(seed, discovery=False)
    network.delay_s, network.spread = 0.01, 5
    count = 5
    links = [(number, number % count + 1) for number in range(1, count + 1)]
    network.add(count)
    for first, second in links:
        network.connect(first, second)
    network.advance(20)
    for number in network.stations:
        network.announce(number, f"name{number}")
    rng = random.Random(seed)
    for _ in range(20):
        for _ in range(rng.randint(1, 3)):
            network.cut(*rng.choice([*links, *((second, first) for first, second in links)]))
            network.run_for(rng.choice([0, 0.05, 0.3, 1]))
        while not all(second in network.stations[first].neighbours for first, second in links):
            network.advance(1)
        network.advance(4)
        for observer in network.stations:
            assert all(
                network.owners_of(f"name{number}", observer) == {number} for number in network.stations
            )


def test_removed_names_stay_removed_after_a_partition_that_outlasts_tombstones() -> None:
    network = mesh(21)
    for number in network.stations:
        network.announce(number, "web")
    network.advance(2)
    network.partition((1, 2, 3, 4, 5), (6, 7, 8, 9, 10))
    network.advance(10)
    network.withdraw(2, "web")
    network.withdraw(9, "web")
    network.advance(3700)
    assert not any(not entry.is_alive for entry in network.registries[1].entries())
    network.heal()
    network.advance(200)
    assert network.agrees()
    for observer in network.stations:
        assert network.owners_of("web", observer) == set(network.stations) - {2, 9}


@pytest.mark.parametrize("seed", range(9, 13))
def test_restarted_router_loses_its_old_names_and_can_have_new_ones_at_once(seed: int) -> None:
    network = mesh(seed)
    network.announce(3, "kept")
    network.announce(3, "lost")
    network.advance(2)
    network.restart(3)
    network.announce(3, "kept")
    network.connect(3, 1)
    network.advance(60)
    assert network.agrees()
    assert all(network.owners_of("kept", observer) == {3} for observer in network.stations)
    assert all(network.owners_of("lost", observer) == set() for observer in network.stations)


@pytest.mark.parametrize("kind", _MESHES)
@with_seeds(range(13, 16), usual=1)
def test_random_changes_restarts_and_partitions_converge(seed: int, kind: str) -> None:
    network = mesh(seed, kind=kind)
    rng = random.Random(seed)
    wanted: dict[int, set[str]] = {number: set() for number in network.stations}
    for _ in range(60):
        number, name = rng.randint(1, _COUNT), rng.choice(["web", "db", "cache"])
        match rng.randrange(12):
            case 0:
                network.restart(number)
                network.connect(number, *(second for second in network.stations if second != number))
                wanted[number] = set()
            case 1:
                numbers = list(network.stations)
                rng.shuffle(numbers)
                network.partition(numbers[:4], numbers[4:])
            case 2:
                network.heal()
            case 3 | 4 | 5:
                network.withdraw(number, name)
                wanted[number].discard(name)
            case _:
                network.announce(number, name)
                wanted[number].add(name)
        network.advance(rng.choice([1, 1, 5]))
    network.heal()
    network.advance(900)
    assert network.is_full_mesh() and network.agrees()
    for name in ("web", "db", "cache"):
        owners = {number for number, names in wanted.items() if name in names}
        assert network.owners_of(name, 1) == owners


def test_tombstones_are_gone_from_the_whole_mesh_after_an_hour() -> None:
    network = mesh(20, discovery=False)
    network.announce(1, "web")
    network.withdraw(1, "web")
    network.advance(5)
    assert all(len(registry.entries()) == 1 for registry in network.registries.values())
    network.advance(3700)
    assert all(registry.entries() == [] for registry in network.registries.values())
    assert peer_name(1) in {peer.name for peer in network.stations[10].node.peers()}
