"""Ephemeral hosts among router cores: who takes over their addresses, and when.

The network asserts all the time that no two hosts can allocate the same address.
"""

from __future__ import annotations

import pytest

from tests.fakes.mesh_nodes import peer_name
from tests.fakes.router_disk import DiskCopy
from tests.sim.lease_network import EXPIRY_S, LEASE_S, LeaseNetwork
from weave_cli.base.errors import RouterError
from weave_cli.net.addresses import Cidr
from weave_cli.router.ipam.operations import PendingClaim

pytestmark = pytest.mark.sim


def joined(kinds: str, seed: int = 1, seeds: int = 0) -> LeaseNetwork:
    network = LeaseNetwork(seed, kinds, seeds=seeds)
    network.join()
    return network


def settle(network: LeaseNetwork) -> None:
    network.heal()
    network.run_for(70)
    network.run_until(network.agrees, 150, every_s=5)
    network.check_agreement()
    network.check_addresses()
    assert network.errors == []


@pytest.mark.parametrize(
    ("kinds", "destroyed"),
    [("pe", [2]), ("ppe", [3]), ("pge", [3]), ("eee", [1]), ("ppp" + "e" * 5, range(4, 9))],
)
def test_destroyed_hosts_are_removed_when_their_time_is_up(kinds: str, destroyed: list[int]) -> None:
    network = joined(kinds)
    shares = [network.share_of(number) for number in destroyed]
    network.destroy(*destroyed)
    survivor = network.running()[0]
    network.run_for(LEASE_S * 0.94)
    assert network.owners(survivor) == set(network.stations)
    network.run_for(30)
    for number in network.running():
        assert network.owners(number) == set(network.running())
        assert all(len(network.heirs(number, share)) == 1 for share in shares)
        assert network.allocates(number)
    assert sorted(network.lease_hosts[survivor].removed) == list(destroyed)
    assert network.leases[survivor].hosts().isdisjoint(map(peer_name, destroyed))
    settle(network)


@pytest.mark.parametrize(
    ("kinds", "alone"),
    [("ppe", [1]), ("pppe", [1]), ("pppee", [1, 5]), ("pgge", [1]), ("ee", [1]), ("eeee", [1, 2])],
)
def test_a_side_without_a_majority_removes_no_host(kinds: str, alone: list[int]) -> None:
    network = joined(kinds)
    others = [number for number in network.stations if number not in alone]
    network.partition(alone, others)
    network.run_for(2 * EXPIRY_S)
    assert network.owners(1) == set(network.stations)
    settle(network)


def test_a_permanent_host_without_addresses_has_a_vote() -> None:
    network = joined("ppe", seeds=1)
    assert network.allocates(3)
    network.partition([1], [2, 3])
    network.run_for(2 * EXPIRY_S)
    assert network.owners(1) == {1, 2, 3}
    assert network.allocates(3)


def test_hosts_that_join_the_minority_do_not_make_it_a_majority() -> None:
    network = LeaseNetwork(1, "pppepp", seeds=4)
    network.partition([1, 2, 3, 4], [5, 6])
    network.join()
    network.partition([1, 2], [3, 4, 5, 6])
    network.run_for(EXPIRY_S)
    assert network.owners(1) == {1, 2, 3} and {5, 6} <= network.owners(3)
    assert not network.allocates(4)
    settle(network)


def test_a_host_in_the_minority_stops_allocating_first_and_rejoins_with_its_addresses() -> None:
    network = joined("pppe")
    kept, lost = network.run(4), network.run(4)
    host = network.hosts[4]
    network.partition([1, 2], [3, 4])
    network.run_for(2)
    for _ in range(150):  # more changes than the version jump of `weave rmpeer`
        network.remove(4, network.run(4))
    network.run_at(3, Cidr(host.containers[lost].address + 9, 22))
    network.run_for(LEASE_S * 0.55)
    assert 4 in network.owners(1) and not network.allocates(4)
    assert host.refused == [
        "this ephemeral host has lost contact with the majority, which may take over its addresses:"
        " waiting for host1, host2"
    ]
    assert not network.hosts[3].containers, "a grant needs the majority"
    network.run_for(LEASE_S)
    winner = network.run_at(2, host.containers[lost])
    settle(network)
    assert winner in network.hosts[2].containers
    assert (list(host.containers), network.lease_hosts[4].disconnected) == ([kept], [lost])
    assert network.allocates(4)


def test_a_restarted_host_uses_no_address_before_it_has_heard_from_the_others() -> None:
    network = joined("ppe")
    ident = network.run(3)
    cidr = network.hosts[3].containers[ident]
    network.partition([1, 2], [3])
    network.restart_with(3)
    allocator = network.cores[3].allocator
    network.hosts[3].waiting[0] = "restarted"
    allocator.claim(PendingClaim(0, ident, cidr, is_in_use=False, is_container=True), network.now)
    assert not network.allocates(3) and "restarted" not in network.hosts[3].containers
    allocator.cancel(0)
    settle(network)
    assert network.allocates(3) and network.lease_hosts[1].removed == []


def test_an_outage_of_the_whole_network_removes_no_host() -> None:
    network = joined("pppe")
    network.partition([1], [2], [3], [4])
    network.run_for(2 * EXPIRY_S)
    network.partition([1, 2, 3], [4])
    network.run_until(lambda: bool(network.stations[1].neighbours), 70)
    network.run_for(LEASE_S * 0.8)
    assert 4 in network.owners(1)


@pytest.mark.parametrize("loses_data", [False, True])
def test_a_launch_without_the_option_withdraws_the_lease(loses_data: bool) -> None:
    network = joined("pppe")
    network.stop(3)  # it keeps the lease, and must not act on it later
    network.lease_hosts[4].seconds = 0
    network.restart_with(4, DiskCopy() if loses_data else None)
    network.run_for(40)
    network.partition([1, 2, 3], [4])
    network.restart_with(3)
    network.restart_with(4)
    assert network.allocates(4), "a permanent host needs no majority"
    network.run_for(3 * EXPIRY_S)
    assert all(4 in network.owners(number) and not network.leases[number].hosts() for number in (1, 2, 3))
    settle(network)


def test_a_host_that_lost_its_data_does_not_trust_the_ring_of_the_minority() -> None:
    network = joined("pppe")
    network.partition([1, 2], [3, 4])
    network.run_for(EXPIRY_S)
    network.restart_with(4, DiskCopy())
    assert not network.allocates(4)
    settle(network)
    assert network.allocates(4)


def test_a_lease_is_not_withdrawn_without_a_majority() -> None:
    network = joined("ppe")
    network.partition([1, 2], [3])
    network.lease_hosts[3].seconds = 0
    network.restart_with(3)
    assert not network.allocates(3)
    network.run_for(EXPIRY_S)
    assert network.owners(1) == {1, 2}
    settle(network)
    assert network.allocates(3) and not network.leases[3].is_ephemeral


@pytest.mark.parametrize("messages", range(1, 8))
@pytest.mark.parametrize("fault", ["crash", "rmpeer"])
def test_one_host_takes_over_whenever_the_first_is_disturbed(fault: str, messages: int) -> None:
    network = joined("pppe", messages)
    share = network.share_of(4)
    network.destroy(4)
    network.run_for(LEASE_S * 0.9)
    sent: list[bytes] = []
    network.watch = lambda number, payload: sent.extend([payload] * (b"leases" in payload))
    assert network.run_until(lambda: len(sent) >= messages, 30, every_s=0.0005 if sent else 0.002)
    if fault == "crash":
        network.stop(1)
        network.run_for(30)
        assert 4 not in network.owners(2)
        network.restart_with(1)
    else:
        network.take_over(3, 4)
    settle(network)
    assert len(network.heirs(1, share) - {4}) == 1


def test_rmpeer_needs_the_permanent_hosts_or_their_removal() -> None:
    network = joined("pppe")
    network.destroy(2, 3, 4)
    network.run_for(5)
    with pytest.raises(RouterError, match="first connect or remove host2, host3"):
        network.take_over(1, 4)
    for dead in (2, 3, 4):
        network.take_over(1, dead)
    assert network.owners(1) == {1}


def test_rmpeer_frees_a_mesh_without_permanent_hosts_that_has_lost_its_majority() -> None:
    network = joined("eeeee")
    network.destroy(3, 4, 5)
    network.run_for(EXPIRY_S)
    assert not network.allocates(1)
    for dead in (3, 4, 5):
        network.take_over(1, dead)
    network.run_for(5)
    assert network.owners(2) == {1, 2} and network.allocates(2)


def test_voters_and_ephemeral_hosts_can_be_reset() -> None:
    network = joined("pppee")
    for number in (2, 3, 5):
        network.leave(number)
    network.run_for(5)
    assert network.owners(1) == {1, 4} and network.lease_hosts[1].removed == [5]
    network.run_for(EXPIRY_S)
    assert network.allocates(4)
    network.destroy(4)
    network.run_for(EXPIRY_S)
    assert network.owners(1) == {1}


def test_a_host_that_is_reached_through_a_go_router_keeps_its_lease() -> None:
    network = LeaseNetwork(1, "pge", discovery=False)
    network.connect(2, 1, 3)
    network.run_for(2 * EXPIRY_S)
    assert network.owners(1) == {1, 2, 3} and network.leases[1].hosts() == {peer_name(3)}
    network.destroy(3)
    network.run_for(EXPIRY_S)
    assert network.owners(2) == {1, 2}


def take_step(network: LeaseNetwork) -> None:
    rng, running = network.rng, network.running()
    number = rng.choice(running)
    host, lease_host = network.hosts[number], network.lease_hosts[number]
    match rng.randrange(20):
        case 0 | 1 | 2 | 3:
            network.run(number)
        case 4 | 5 if host.containers:
            network.remove(number, rng.choice(list(host.containers)))
        case 6 | 7 | 8 | 9:
            offset = rng.randrange(1, network.whole.network.size - 1)
            network.run_at(number, Cidr(network.whole.address + offset, network.whole.prefix_len))
        case 10:
            network.cut(number, rng.choice(running))
        case 11 | 12 | 13 if len(running) > 1:
            group = rng.sample(running, rng.randrange(1, len(running)))
            network.partition(group, [other for other in network.stations if other not in group])
        case 14:
            network.heal()
        case 15 if lease_host.seconds and len(running) > 2:
            network.stop(number)
        case 16 if lease_host.has_leases:
            lease_host.seconds = rng.choice([0, LEASE_S // 2, LEASE_S])
            network.restart_with(number)
        case 17 | 18:
            network.restart_with(rng.choice(list(network.stations)))


@pytest.mark.parametrize("seed", range(16, 22))
def test_ephemeral_hosts_survive_faults(seed: int) -> None:
    inject_faults(seed)


@pytest.mark.night
def test_ephemeral_hosts_survive_more_faults(sim_seed: int) -> None:
    inject_faults(sim_seed)


def inject_faults(sim_seed: int) -> None:
    """Steps follow each other within milliseconds, to interrupt rounds, or after leases have expired."""
    kinds = ("pe", "ppe", "pee", "eee", "pppee", "ppgee", "eeeee", "ppeeee")[sim_seed % 8]
    network = LeaseNetwork(sim_seed, kinds, whole="10.32.0.0/26", seeds=1 + sim_seed // 8 % len(kinds))
    rng = network.rng
    network.delay_s, network.spread = rng.choice([(0.002, 1), (0.02, 5), (0.02, 20), (0.2, 2)])
    network.join()
    for _ in range(40):
        take_step(network)
        network.run_for(rng.choice([0.003, 0.03, 0.03, 0.2, 0.2, 1, 4, 4, LEASE_S / 2, EXPIRY_S]))
    for number in set(network.stations) - set(network.running()):
        network.restart_with(number)
    settle(network)
    ephemeral = [number for number, host in network.lease_hosts.items() if host.seconds]
    if ephemeral and len(kinds) > 2:
        network.destroy(ephemeral[0])
        network.run_for(EXPIRY_S)
        assert all(ephemeral[0] not in network.owners(number) for number in network.running())
    assert all(network.cores[number].allocator.may_allocate() for number in network.running())
