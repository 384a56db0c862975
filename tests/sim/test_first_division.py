"""Hosts that have been connected never divide the range separately."""

from __future__ import annotations

import pytest

from tests.fakes.router_cores import RouterNetwork
from tests.sim.seeds import with_seeds
from weave_cli.net.ipam_init import IpamInit

pytestmark = pytest.mark.sim

#: The targets of each host.
LAYOUTS = {
    "star": [(), (1,), (1,)],
    "large star": [(), (1,), (1,), (1,), (1,), (1,)],
    "chain": [(), (1,), (2,), (3,), (4,)],
    "two founders": [(), (), (1, 2)],
    "same list": [(1, 2, 3, 4)] * 4,
}


def launch(
    targets: list[tuple[int, ...]],
    *,
    seed: int = 1,
    down: tuple[int, ...] = (),
    setups: dict[int, IpamInit] | None = None,
) -> RouterNetwork:
    network = RouterNetwork(
        seed, whole="10.32.0.0/12", make_setup=lambda number: (setups or {}).get(number, IpamInit())
    )
    network.delay_s, network.spread = 0.005, 40
    network.add(len(targets))
    for number, others in enumerate(targets, 1):
        network.connect(number, *others)
    for number in down:
        network.stop(number)
    return network


def run_everywhere(network: RouterNetwork) -> None:
    for number in network.running():
        network.run(number)


def list_divided(network: RouterNetwork) -> list[int]:
    return [number for number in network.running() if not network.cores[number].allocator.ring.is_empty]


def check_one_ring(network: RouterNetwork) -> None:
    network.run_until(
        lambda: network.agrees() and not any(host.waiting for host in network.hosts.values()), 200, every_s=2
    )
    assert network.errors == []
    network.check_addresses()
    network.check_agreement()
    assert not any(host.waiting for host in network.hosts.values())


@with_seeds(range(100), usual=6)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_first_containers_start_at_once_with_delayed_messages(layout: str, seed: int) -> None:
    network = launch(LAYOUTS[layout], seed=seed)
    stations = network.stations.values()
    assert network.run_until(lambda: all(len(s.node.peers()) == len(stations) for s in stations), 60, 0.01)
    network.run_for(network.rng.choice([0, 0.1, 0.5, 10]))
    for end in network.stations[1].ends.values():  # the first host is under load
        end.delay_s = 1.0
    run_everywhere(network)
    check_one_ring(network)


@with_seeds(range(20), usual=2)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_range_is_divided_without_a_request(layout: str, seed: int) -> None:
    check_one_ring(launch(LAYOUTS[layout], seed=seed))


def test_founder_returns_cut_off() -> None:
    network = launch(LAYOUTS["star"])
    network.run_for(10)
    network.partition([1], [2, 3])
    network.restart_with(1)
    run_everywhere(network)
    network.run_for(30)
    assert all(host.containers for host in network.hosts.values())
    assert [*map(str, network.hosts[1].containers.values())] == ["10.32.0.1/12"]
    network.heal()
    check_one_ring(network)


@pytest.mark.parametrize("targets", [[(), (1,)], [(2,), (1,)]])
@pytest.mark.parametrize("how", ["leave", "stop"])
def test_remaining_host_allocates(targets: list[tuple[int, ...]], how: str) -> None:
    network = launch(targets)
    network.run_for(10)
    getattr(network, how)(1)
    network.run(2)
    check_one_ring(network)


def test_founder_remembers_its_peers_while_the_division_is_put_off() -> None:
    network = launch([(), (1,), (1, 4), ()], down=(4,))
    network.run_for(10)
    network.partition([1], [2, 3])
    network.restart_with(1)
    run_everywhere(network)
    network.run_for(60)
    assert list_divided(network) == [2, 3]
    network.heal()
    check_one_ring(network)


def test_host_that_has_left_no_longer_counts() -> None:
    network = launch([(), (1, 3), ()], down=(3,))
    network.run_for(10)
    network.leave(2)
    network.run(1)
    check_one_ring(network)


def test_host_whose_connection_never_worked_neither_counts_nor_owns() -> None:
    network = launch([(), (1,)])
    network.overlay_s = 1000
    network.run_for(30)
    network.stop(2)
    network.run(1)
    check_one_ring(network)
    assert not network.cores[1].allocator.peers.other_owners()


@pytest.mark.parametrize("targets", [[(), (1, 3), (1, 2)], [(), (1,), (2,), (3,)], [(), (), (1, 2)]])
def test_new_hosts_wait_for_the_ring_of_an_unreachable_target(targets: list[tuple[int, ...]]) -> None:
    network = launch(targets)
    network.partition([1], range(2, len(targets) + 1))
    network.run(1)
    network.run_for(60)
    assert list_divided(network) == [1]
    network.heal()
    check_one_ring(network)


def test_host_that_lost_its_data_does_not_divide_with_a_new_host() -> None:
    network = launch([(), (1,)])
    network.cores[1].allocator.wait.wait_for_peer(network.now + 75)
    network.run_for(60)
    assert list_divided(network) == []


@pytest.mark.parametrize("setup", [IpamInit(is_observer=True), IpamInit(peer_count=3)])
def test_explicit_setup_waits_for_a_request(setup: IpamInit) -> None:
    network = launch(LAYOUTS["star"], setups={2: setup, 3: setup})
    network.run_for(60)
    assert list_divided(network) == []
    run_everywhere(network)
    check_one_ring(network)
