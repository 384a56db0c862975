"""Container records converge despite restarts and partitions, also through routers that only relay them."""

from __future__ import annotations

import random
from collections.abc import Collection

import pytest

from tests.fakes.network import FakeNetwork, Station
from tests.fakes.records import make_record
from tests.sim.seeds import with_seeds
from weave_cli.router.dns.records.messages import CHANNEL, shared_part
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import Health

pytestmark = pytest.mark.sim

_COUNT = 8


class RecordNetwork(FakeNetwork):
    """Stations in `old` do not have the channel."""

    def __init__(self, seed: int, *, discovery: bool, old: Collection[int] = ()) -> None:
        super().__init__(seed, discovery=discovery)
        self.records: dict[int, RecordReplicator] = {}
        self.sent_bytes = 0
        self._old = old
        self._nodes: dict[int, MeshNode] = {}
        self.add(_COUNT)
        for number in range(2, _COUNT + 1):
            self.connect(number, number - 1)
        self.run_for(15)

    def drain(self, station: Station) -> None:
        if station.number not in self._old and self._nodes.get(station.number) is not station.node:
            self._nodes[station.number] = station.node
            self.records[station.number] = RecordReplicator(station.name, station.node)
            station.node.open_channel(CHANNEL, self.records[station.number])
        super().drain(station)

    def next_wake(self, station: Station) -> float:
        wake = self.records[station.number].next_wake() if station.number in self.records else None
        return min(super().next_wake(station), float("inf") if wake is None else wake)

    def on_wake(self, station: Station) -> None:
        super().on_wake(station)
        if station.number in self.records:
            self.records[station.number].on_wake(self.now)

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        if CHANNEL.encode() in payload:
            self.sent_bytes += len(payload)

    def put(self, number: int, name: str, health: Health = Health.NONE) -> None:
        self.records[number].put(make_record(name, f"10.32.0.{number}", health=health), self.now)
        self.drain(self.stations[number])

    def remove(self, number: int, name: str) -> None:
        self.records[number].remove(name, self.now)
        self.drain(self.stations[number])

    def count(self, observer: int, name: str) -> int:
        return len(self.records[observer].table.find_name(name))

    def agrees(self) -> bool:
        """Whether each host has exactly the records that the hosts have put."""
        wanted = {
            (self.stations[number].name, shared_part(record), False)
            for number, records in self.records.items()
            for record in records.list_own()
        }
        return all(
            {(stored.origin, shared_part(stored.record), stored.is_former) for stored in records.table}
            == wanted
            for records in self.records.values()
        )


@pytest.mark.parametrize(("discovery", "old"), [(True, ()), (False, (2, 5))])
def test_change_arrives_within_a_second_without_the_other_records(discovery: bool, old: tuple[int]) -> None:
    network = RecordNetwork(1, discovery=discovery, old=old)
    for number in range(200):
        network.put(1, f"web{number}")
    network.run_for(5)
    assert network.agrees()
    network.sent_bytes = 0
    network.put(1, "web7", Health.UNHEALTHY)
    network.remove(1, "web8")
    network.run_for(1)
    assert network.agrees()
    assert network.sent_bytes < 1000 * _COUNT


def test_host_that_joins_through_an_old_router_gets_all_records_before_the_periodic_gossip() -> None:
    network = RecordNetwork(2, discovery=False, old=(_COUNT,))
    network.put(1, "db")
    network.add(1)
    network.put(_COUNT + 1, "web")
    network.connect(_COUNT + 1, _COUNT)
    network.run_for(4)
    assert network.agrees()


def test_records_outlast_a_restart_of_their_router_but_expire_unless_put_again() -> None:
    network = RecordNetwork(3, discovery=True)
    for name in ("kept", "lost"):
        network.put(3, name)
    network.run_for(1)
    network.restart(3)
    network.connect(3, 1)
    assert not network.run_until(lambda: network.count(5, "kept") != 1, 4)
    network.put(3, "kept")
    assert not network.run_until(lambda: network.count(5, "kept") != 1, 12)
    assert network.agrees() and network.count(5, "lost") == 0
    network.stop(3)
    network.run_for(15)
    assert network.count(5, "kept") == 0


@with_seeds(range(4, 8), usual=1)
def test_random_changes_restarts_and_partitions_converge(seed: int) -> None:
    network = RecordNetwork(seed, discovery=seed % 2 == 0, old=(4,))
    network.delay_s, network.spread = 0.01, 5
    rng = random.Random(seed)
    for _ in range(80):
        number, name = rng.choice([*network.records]), rng.choice(["web", "db", "cache"])
        match rng.randrange(12):
            case 0:
                network.restart(number)
                network.connect(number, *({number - 1, number + 1} & network.stations.keys()))
            case 1:
                numbers = rng.sample([*network.stations], _COUNT)
                network.partition(numbers[:3], numbers[3:])
            case 2:
                network.heal()
            case 3 | 4 | 5:
                network.remove(number, name)
            case _:
                network.put(number, name, rng.choice([*Health]))
        network.run_for(rng.choice([0, 0.05, 1, 5]))
    network.heal()
    network.run_for(200)
    assert network.agrees()


@pytest.mark.parametrize(("discovery", "old"), [(True, ()), (False, (2, 5))])
def test_compose_services_reach_all_hosts_and_outlast_their_own(discovery: bool, old: tuple[int]) -> None:
    network = RecordNetwork(4, discovery=discovery, old=old)
    origin = network.stations[1].name
    for name in ("db", "cache"):
        services = frozenset({ComposeService("shop", name, ("id-shop",))})
        network.put(1, f"before-{name}")
        network.records[1].put_services(services, network.now)
        network.put(1, f"after-{name}")
        network.run_for(2)
        assert network.agrees()
        assert all(
            records.table.services.by_host == {origin: services} for records in network.records.values()
        )
    network.stop(1)
    network.run_for(60)
    assert network.records[3].table.services.has_name("cache")
