"""Availability: once a mesh has settled, every subset of its hosts can start containers on every network."""

from __future__ import annotations

import itertools

import pytest

from tests.fakes.mesh_nodes import peer_name
from tests.sim.reserve_network import ReserveNetwork
from tests.sim.seeds import with_seeds
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router.ipam import reserves

pytestmark = pytest.mark.sim

PROMISED = 8


def check_available(network: ReserveNetwork, numbers: tuple[int, ...]) -> None:
    """Each of these hosts starts the promised containers without waiting for a message."""
    for number, subnet in itertools.product(numbers, [network.whole, *network.subnets]):
        assert all(network.starts(number, subnet) for _ in range(PROMISED)), f"host{number} in {subnet}"
    network.check_addresses()


def take_step(network: ReserveNetwork) -> None:
    rng = network.rng
    numbers = network.running()
    number = rng.choice(numbers)
    containers = network.hosts[number].containers
    match rng.randrange(8):
        case 0 | 1:
            subnet = rng.choice([network.whole, *network.subnets])
            for _ in range(rng.randrange(1, 10)):
                network.run(number, subnet)
        case 2 if containers:
            network.remove(number, rng.choice(list(containers)))
        case 3:
            network.restart_with(number)
        case 4:
            network.partition(rng.sample(numbers, 2))
        case 5:
            network.heal()
        case 6 if len(network.subnets) < 3:
            network.create(f"net{rng.random()}", on=number)
    network.run_for(rng.choice([0, 0.06, 0.1, 5]))
    network.check_addresses()


@with_seeds(range(60), usual=2)
def test_every_subset_of_hosts_allocates_after_random_failures(seed: int) -> None:
    network = ReserveNetwork(seed, "pppp")
    network.create("shop")
    for _ in range(30):
        take_step(network)
    network.heal()
    assert network.run_until(network.is_full_mesh, 400)
    network.check_at_rest()
    numbers = network.running()
    for size in range(1, len(numbers) + 1):
        for subset in itertools.combinations(numbers, size):
            kept = {ident for host in network.hosts.values() for ident in host.containers}
            down = set(numbers) - set(subset)
            for number in down:
                network.stop(number)
            check_available(network, subset)
            for number in subset:
                for ident in sorted(network.hosts[number].containers.keys() - kept):
                    network.remove(number, ident)
            for number in down:
                network.restart_with(number)
            assert network.run_until(network.is_full_mesh, 400)
    assert network.errors == []


def test_each_of_ten_hosts_allocates_and_creates_networks_alone_after_a_reboot() -> None:
    network = ReserveNetwork(1, "p" * 10)
    network.create("shop")
    network.create("blog")
    numbers = tuple(network.running())
    network.partition(*([number] for number in numbers))
    for number in numbers:
        network.restart_with(number)
    check_available(network, numbers)
    assert format_address(min(network.hosts[1].containers.values()).address) == "10.32.0.1"
    for number in numbers:
        subnet = network.create(f"new{number}", on=number)
        assert network.count_free(subnet)[number - 1] == 254


def test_reserve_is_refilled_before_it_runs_out() -> None:
    network = ReserveNetwork(1, "ppp")
    shop = network.create("shop")
    for _ in range(60):
        assert network.starts(3, shop)
        network.run_for(0.5)
        assert min(network.count_free(shop)) >= PROMISED


@pytest.mark.parametrize("kinds", ["pppp", "ggpp"])
def test_one_host_fills_a_subnet_and_reserves_return_afterwards(kinds: str) -> None:
    network = ReserveNetwork(1, kinds)
    shop = network.create("shop")
    for _ in range(254):
        # After a second, the plugin would give up the addresses of stopped containers.
        assert network.starts(3, shop, within_s=0.9)
        network.run_for(0.1)
    network.check_addresses()
    network.check_at_rest()
    for ident in list(network.hosts[3].containers):
        network.remove(3, ident)
    network.check_at_rest()
    check_available(network, (3, 4))


@pytest.mark.parametrize("kinds", ["pppp", "gppp"])
@pytest.mark.parametrize("left", [3, 20, 32])
def test_scarce_addresses_are_not_passed_around(kinds: str, left: int) -> None:
    network = ReserveNetwork(left, kinds)
    shop = network.create("shop")
    for count in range(254 - left):
        assert network.starts(1 + count % 2, shop, within_s=1)
    network.check_at_rest()
    assert sum(network.count_free(shop)) == left


def test_usual_fixed_addresses_need_no_bystander() -> None:
    network = ReserveNetwork(1, "p" * 10)
    shop = network.create("shop")
    for number in range(3, 11):
        network.stop(number)
    octets = [*range(1, 112), *range(150, 161), *range(199, 211), *range(250, 255)]
    fixed = [Cidr(shop.address + octet, 24) for octet in octets]
    fixed += [Cidr(network.whole.address + offset, 12) for offset in (2, 0x10A, 0x80005, 0xFFFFE)]
    for cidr in fixed:
        network.run_at(1, cidr)
    network.run_for(2)
    assert sorted(network.hosts[1].containers.values()) == sorted(fixed)


def test_host_that_uses_a_network_gets_a_larger_reserve() -> None:
    network = ReserveNetwork(1, "ppp")
    shop = network.create("shop")
    assert network.starts(2, shop)
    network.check_at_rest()
    assert network.count_free(shop) == [207, 34, 12]


@pytest.mark.parametrize("kinds", ["pppe", "pppo"])
def test_ephemeral_hosts_and_observers_take_no_reserve(kinds: str) -> None:
    network = ReserveNetwork(1, kinds)
    shop = network.create("shop")
    assert network.owners(1) == {1, 2, 3}
    assert network.starts(4, shop, within_s=2)


@pytest.mark.parametrize("kinds", ["ggpp", "eepp"])
def test_older_and_ephemeral_hosts_grant_reserves(kinds: str) -> None:
    network = ReserveNetwork(1, kinds)
    for name in ("shop", "blog", "wiki"):
        network.create(name)
    network.check_at_rest()
    check_available(network, (3, 4))
    assert network.errors == []


@pytest.mark.parametrize(("prefix_len", "free"), [(26, [10, 10, 42]), (28, [2, 2, 10]), (30, [0, 0, 2])])
def test_reserves_shrink_in_small_subnets(prefix_len: int, free: list[int]) -> None:
    network = ReserveNetwork(1, "ppp")
    assert sorted(network.count_free(network.create("shop", prefix_len=prefix_len))) == free


def test_reserves_do_not_grow_a_ring_beyond_its_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reserves, "MAX_RING_ENTRIES", 10)
    network = ReserveNetwork(1, "ppp")
    for number in range(6):
        subnet = network.create(f"net{number}")
    assert len(network.cores[1].allocator.ring.entries) <= 11
    network.check_at_rest()
    assert network.starts(3, subnet, within_s=1)


def test_host_that_leaves_during_a_refill_keeps_nothing() -> None:
    network = ReserveNetwork(1, "ppp")
    shop = network.create("shop")
    network.requests.clear()
    check_available(network, (3,))
    assert network.run_until(lambda: bool(network.requests), 1, 0.001)
    network.leave(3)
    assert network.owners(1) == {1, 2}
    assert sum(network.count_free(shop)) == 254


def test_host_that_lost_data_grants_no_reserve_until_its_containers_are_known() -> None:
    network = ReserveNetwork(1, "pp")
    network.cores[1].allocator.wait.wait_for_peer(network.now + 75)
    shop = network.create("shop")
    network.run_for(60)
    assert network.count_free(shop) == [254, 0]
    network.run_for(20)
    assert network.count_free(shop) == [242, 12]


def test_silent_host_is_named_and_gets_no_new_subnets() -> None:
    network = ReserveNetwork(1, "pp")
    shop = network.create("shop")
    allocator = network.cores[2].allocator
    allocator.peers.silent = frozenset({peer_name(1)})
    assert allocator.list_unreachable_owners(shop) == []
    assert allocator.list_unreachable_owners(Cidr(shop.address + 5, 32)) == ["host1"]
    assert all(network.starts(2, shop) for _ in range(12))
    assert allocator.list_unreachable_owners(shop) == ["host1"]
    for number in range(10):
        assert allocator.ring.owner_of(network.create(f"net{number}", on=2).address) == peer_name(2)
