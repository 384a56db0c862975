"""Meshes that have divided the range separately merge, unless both have addresses in use."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from unittest.mock import patch

import pytest

from tests.fakes.mesh_nodes import peer_name
from tests.sim.lease_network import EXPIRY_S
from tests.sim.merge_network import MergeNetwork
from tests.sim.seeds import with_seeds
from weave_cli.base.connection_failures import MergeObstacle
from weave_cli.router.ipam.merge.messages import Kind
from weave_cli.router.ipam.reporting import report_addresses

pytestmark = pytest.mark.sim


def form_pairs(kinds: str = "pppp", *, used: tuple[int, ...] = (), seed: int = 1) -> MergeNetwork:
    network = MergeNetwork(seed, kinds)
    network.form((1, 2), (3, 4))
    assert all(map(network.allocates, used))
    return network


def at_first(network: MergeNetwork, kind: Kind, action: Callable[[], object]) -> None:
    """Run until a message of this kind is sent, and act before it arrives."""
    actions = [action]

    def watch(number: int, sent: Kind) -> None:
        if sent is kind and actions:
            network.soon(actions.pop())

    network.on_vote = watch
    assert network.run_until(lambda: not actions, 60)


def disturb(network: MergeNetwork, number: int, *, starts_containers: bool) -> None:
    """Let something happen to this host or a random one."""
    rng, numbers = network.rng, list(network.stations)
    number = rng.choice([number, rng.choice(numbers)])
    if number not in network.running():
        return
    match rng.choice(["crash", "cut", "partition", "delay"]):
        case "crash":
            network.stop(number)
            network.soon(partial(network.restart_with, number), rng.choice([0, 1, 15]))
        case "cut":
            network.cut(number, rng.choice(numbers))
        case "partition":
            network.partition([], [number, rng.choice(numbers)])
            network.soon(network.heal, rng.uniform(1, 15))
        case "delay":
            for end in network.stations[number].ends.values():
                end.other.free_at = max(end.other.free_at, network.now + rng.uniform(0, 7))
    if starts_containers:
        host = rng.choice([number, rng.choice(numbers)])
        network.soon(lambda: host in network.running() and network.run(host), rng.choice([0, 0.1, 2, 16]))


def connect_at_random(seed: int, *, starts_containers: bool) -> MergeNetwork:
    """Connect hosts along a random tree, in a random order, with failures that are aimed at the votes."""
    network = MergeNetwork(seed, "p" * (4 + seed % 5), discovery=seed % 3 > 0)
    rng, numbers = network.rng, list(network.stations)
    rng.shuffle(numbers)
    if seed % 2:
        network.run(numbers[0])
    links = [(number, rng.choice(numbers[:index][-2:])) for index, number in enumerate(numbers) if index]
    rng.shuffle(links)

    def watch(number: int, kind: Kind) -> None:
        if rng.random() < 0.2:
            network.soon(partial(disturb, network, number, starts_containers=starts_containers))

    network.on_vote = watch
    for link in links:
        assert network.run_until(lambda: len(network.running()) == len(numbers), 300)
        network.connect(*rng.sample(link, 2))
        network.run_for(rng.choice([0, rng.random(), 3, 3, 10]))
        if network.running():  # more owners, and grants during votes
            number = rng.choice(network.running())
            network.cores[number].allocator.request_share()
            network.drain(network.stations[number])
    network.run_for(30)
    network.on_vote = lambda number, kind: None
    network.run_for(40)
    return network


@with_seeds(range(300), usual=10)
def test_hosts_connect_in_any_order(seed: int) -> None:
    connect_at_random(seed, starts_containers=False).check_merged()


@with_seeds(range(300), usual=10)
def test_only_meshes_with_containers_stay_apart(seed: int) -> None:
    network = connect_at_random(seed, starts_containers=True)

    def has_settled() -> bool:
        used = {network.seeds_of(number) for number, host in network.hosts.items() if host.containers}
        is_waiting = any(host.waiting for host in network.hosts.values())
        return network.count_rings() == max(1, len(used)) and not is_waiting

    assert network.run_until(has_settled, 400, 1)
    for number, host in network.hosts.items():
        if network.seeds_of(number) != network.seeds_of(1):
            for ident in list(host.containers):
                network.remove(number, ident)
    network.check_merged(900)


@pytest.mark.parametrize("used", [(), (1,), (2,), (3,), (4,)])
@pytest.mark.parametrize("link", [(2, 3), (4, 1)])
def test_pairs_merge_within_seconds(used: tuple[int, ...], link: tuple[int, int]) -> None:
    network = form_pairs(used=used)
    network.connect(*link)
    assert network.run_until(
        lambda: link[1] in network.stations[link[0]].neighbours and network.count_rings() == 1, 6
    )
    network.check_merged()


@with_seeds(range(30), usual=3)
def test_unused_meshes_that_dial_each_other_do_not_swap_rings(seed: int) -> None:
    network = form_pairs(seed=seed)
    for link in ((1, 3), (4, 2), (3, 2)):
        network.connect(*link)
    network.check_merged(40)


@pytest.mark.parametrize(("kind", "number"), [(Kind.PREPARE, 3), (Kind.PROMISE, 4), (Kind.COMMIT, 4)])
def test_container_during_the_vote_gets_its_address_from_the_other_mesh(kind: Kind, number: int) -> None:
    network = form_pairs(used=(1,))
    network.connect(3, 1)
    at_first(network, kind, lambda: network.run(number))
    assert network.run_until(lambda: bool(network.hosts[number].containers), 4)
    network.check_merged()


@pytest.mark.parametrize("emptied", [1, 3])
def test_meshes_that_were_long_apart_merge_within_a_minute_of_saying_so(emptied: int) -> None:
    network = MergeNetwork(7, "pppp", discovery=False)
    network.form((1, 2), (3, 4))
    assert network.allocates(1) and network.allocates(3)
    network.connect(2, 3)
    network.run_for(349)
    network.remove(emptied, *network.hosts[emptied].containers)
    rejections = network.cores[2].node.rejections

    def says_merging() -> bool:
        return any(rejection.failure.is_merging for rejection in rejections.current(network.now).values())

    assert network.run_until(says_merging, 200, 1)
    assert network.run_until(lambda: 3 in network.stations[2].neighbours and network.count_rings() == 1, 60)
    network.check_merged()


def test_container_before_the_promise_ends_the_vote() -> None:
    network = form_pairs(used=(1,))
    network.connect(3, 1)
    at_first(network, Kind.PREPARE, lambda: network.run(4))
    assert network.allocates(3)
    network.run_for(60)
    assert network.seeds_of(3) == network.seeds_of(4) != network.seeds_of(1)


def join_without_reserve(network: MergeNetwork, number: int, peer: int) -> None:
    """Like a host with 0.5.0, it then owns nothing and has no vote."""
    network.cores[number].allocator.reserves._takes_reserves = lambda: False
    network.connect(number, peer)
    network.run_for(40)
    assert number not in network.owners(number)


def test_leader_asks_an_owner_that_it_learns_of_from_a_promise() -> None:
    network = MergeNetwork(1, "ppppp", discovery=False)
    network.form((1, 2), (3, 4))
    assert network.allocates(1)
    join_without_reserve(network, 5, 4)
    # Gossip may be slower than the vote. Here, none of it reaches the leader.
    leader = network.cores[3].allocator
    with patch.object(leader.exchange, "on_broadcast", return_value=None):
        part = max(leader.ring.owned_by(peer_name(4)), key=lambda part: part.size)
        network.cores[5].allocator.sender.ask_for_space(peer_name(4), part)
        network.drain(network.stations[5])
        assert network.run_until(lambda: 5 in network.owners(5), 1)
        assert network.allocates(5)
        network.connect(3, 1)
        at_first(network, Kind.PREPARE, lambda: None)
        network.run_for(10)
    assert network.seeds_of(3) == network.seeds_of(4) == network.seeds_of(5) != network.seeds_of(1)


def test_host_that_has_promised_hands_nothing_over_when_it_leaves() -> None:
    """An heir that has not promised would allocate from a ring that the leader gives up."""
    network = MergeNetwork(1, "ppppp")
    network.form((1, 2), (3, 4))
    assert network.allocates(1)
    join_without_reserve(network, 5, 4)
    network.connect(3, 1)
    at_first(network, Kind.COMMIT, lambda: network.partition([], [4, 5]))
    network.run_for(3)
    share = network.share_of(4)
    network.leave(4)
    assert network.heirs(5, share) == {4}
    assert not network.allocates(5)


def test_simulation_notices_a_takeover_that_the_test_has_not_declared() -> None:
    network = form_pairs(used=(1,))
    network.connect(3, 1)
    network.check_merged()
    network.stop(4)
    network.run_for(10)
    with patch.object(network.guard, "takes_over"), pytest.raises(AssertionError, match=r"takes 0x\w+ from"):
        network.take_over(1, 4)
        network.run_for(1)


def test_promise_survives_a_restart() -> None:
    network = form_pairs(used=(1,))
    network.connect(3, 1)
    at_first(network, Kind.COMMIT, lambda: network.partition([], [4]))
    network.restart_with(4)
    assert not network.allocates(4)
    assert report_addresses(network.cores[4].allocator)["Pause"] == "interrupted-merge"
    network.heal()
    network.check_merged()


@pytest.mark.parametrize("returns", [True, False])
def test_promise_ends_when_a_crashed_leader_returns_or_is_removed(returns: bool) -> None:
    network = form_pairs(used=(1,))
    network.connect(3, 1)
    at_first(network, Kind.PROMISE, lambda: network.stop(3))
    network.partition([1, 2], [3, 4])
    assert not network.allocates(4)
    if returns:
        network.restart_with(3)
    else:
        network.take_over(4, 3)
    assert network.allocates(4)


def test_absent_owner_prevents_the_merge_until_it_returns() -> None:
    network = form_pairs(used=(1,))
    network.stop(4)
    network.connect(3, 1)
    network.run_for(60)
    assert network.find_sides(3).ours == network.find_sides(1).theirs == (0, MergeObstacle.OWNER_AWAY)
    network.restart_with(4)
    network.check_merged()


@pytest.mark.parametrize(("used", "smaller"), [((2, 4, 4), 1), ((2, 2, 4), 3), ((2, 4), 1)])
def test_used_meshes_agree_on_which_is_smaller(used: tuple[int, ...], smaller: int) -> None:
    network = form_pairs(used=used)
    network.connect(3, 1)
    network.run_for(3)
    for number in (1, 3):
        sides = network.find_sides(number)
        assert sides.ours == (used.count(number + 1), MergeObstacle.IN_USE)
        assert sides.is_ours_smaller == (number == smaller)


@pytest.mark.parametrize("kinds", ["ggpp", "ppgg", "gppp", "pgpp", "ppgp", "pppg"])
def test_mesh_with_an_older_router_keeps_its_ring(kinds: str) -> None:
    network = form_pairs(kinds)
    kept = network.seeds_of(kinds.index("g") + 1)
    network.connect(2, 3)
    network.check_merged()
    assert network.seeds_of(1) == kept


@with_seeds(range(20), usual=1)
@pytest.mark.parametrize("kinds", ["pppe", "ppep", "peee"])
def test_ephemeral_hosts_get_new_leases(kinds: str, seed: int) -> None:
    network = form_pairs(kinds, used=(1,), seed=seed)
    network.connect(4, 1)
    network.check_merged()
    network.run_for(15)
    network.destroy(ephemeral := kinds.rindex("e") + 1)
    assert ephemeral in network.owners(1)
    assert network.run_until(lambda: ephemeral not in network.owners(1), EXPIRY_S)
