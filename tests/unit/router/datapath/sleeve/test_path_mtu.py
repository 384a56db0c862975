"""The MTU of a sleeve path follows the path, and not its losses."""

import random

import pytest

from tests.unit.router.datapath.sleeve.pairs import START, Pair
from weave_cli.router.datapath.sleeve.path_mtu import OVERSIZED, PathMtuSearch


def connect(**path):
    pair = Pair(**path)
    pair.start("b", "a")
    pair.run_until(30)
    pair.specials["a"].clear()
    return pair


def carry_traffic(pair, checks):
    """Check the path as often as large frames make the router do, and return the MTUs that were in use."""
    mtus = set()
    for _ in range(checks):
        pair.ends["a"].check_mtu(pair.now)
        pair.settle()
        for _ in range(10):
            mtus.add(pair.links["a"].mtu)
            pair.run_until(pair.now - START + 1)
    return mtus


def run_to_the_end(search):
    while search.next_wake is not None:
        search.on_wake(search.next_wake)


@pytest.mark.parametrize("limit", [600, 1400, 1499])
def test_the_mtu_falls_and_rises_with_the_next_check(limit):
    pair = connect()
    for pair.path_mtu in (limit, 1500):
        carry_traffic(pair, 1)
        assert pair.links["a"].mtu == max(pair.path_mtu - 62, 552)


def test_fragments_are_tested_again_when_the_mtu_falls():
    pair = connect()
    pair.path_mtu, pair.fragments = 1400, False
    carry_traffic(pair, 1)
    assert not pair.links["a"].fragments_pass


def test_the_mtu_rises_with_the_kernels_but_never_above_what_arrives():
    pair = connect(link_mtu=1300, path_mtu=1400)
    pair.link_mtu = 9000
    assert max(carry_traffic(pair, 2)) == pair.links["a"].mtu == 1338


def test_a_check_of_an_unchanged_path_is_one_packet_of_the_mtu_and_a_larger_one():
    pair = connect(path_mtu=1400)
    carry_traffic(pair, 3)
    assert [length - 14 for _, length, _ in pair.specials["a"] if length > 23] == 3 * [1338, 1339]


@pytest.mark.parametrize("loss", [0.1, 0.3, 0.5, 0.8])
def test_random_loss_does_not_lower_the_mtu(loss):
    rng = random.Random(1)
    pair = Pair()
    pair.loses = lambda now, sender, length: length > 23 and rng.random() < loss
    pair.start("b", "a")
    assert carry_traffic(pair, 500) == {1438}


@pytest.mark.parametrize("room", [0, 100, 600, 1499])
def test_a_full_queue_with_room_for_small_packets_does_not_lower_the_mtu(room):
    pair = connect()
    queued = {}

    def is_dropped(now, sender, length):
        size = length + 48
        if length > 23 and queued.get(now, 0) + size > room:
            return True
        queued[now] = queued.get(now, 0) + size
        return False

    pair.loses = is_dropped
    assert carry_traffic(pair, 10) == {1438}


def test_a_black_hole_is_found_despite_random_loss():
    rng = random.Random(1)
    pair = connect()
    pair.path_mtu = 1400
    pair.loses = lambda now, sender, length: rng.random() < 0.1
    carry_traffic(pair, 4)
    assert pair.links["a"].mtu == 1338


@pytest.mark.parametrize(("path_mtu", "loss"), [(1500, 0.1), (1500, 0.2), (9000, 0.2), (9000, 0.4)])
def test_a_jumbo_link_finds_the_mtu_of_a_lossy_path(path_mtu, loss):
    rng = random.Random(1)
    pair = Pair(link_mtu=9000, path_mtu=path_mtu)
    pair.loses = lambda now, sender, length: length > 23 and rng.random() < loss
    pair.start("b", "a")
    carry_traffic(pair, 3)
    assert carry_traffic(pair, 50) == {path_mtu - 62}


def test_a_search_without_replies_ends_and_keeps_the_mtu():
    search = PathMtuSearch(overhead=62, mtu=65535)
    search.on_path_mtu(1500, START)
    run_to_the_end(search)
    assert search.mtu == 1438 and not search.is_searching
    assert sum(search.take_probes()) < 40_000


def test_only_another_kernel_mtu_restarts_the_search():
    search = PathMtuSearch(overhead=62, mtu=65535)
    for path_mtu in (1500, 1500, 1400):
        search.on_path_mtu(path_mtu, START)
    assert (search.take_probes(), search.mtu) == ([1438, 1338], 1338)


def test_acknowledgement_of_a_size_that_was_not_probed_is_ignored():
    search = PathMtuSearch(overhead=62, mtu=65535)
    search.on_verified(1400, START)
    search.on_path_mtu(1500, START)
    for size in (1437, 1439):
        search.on_verified(size, START)
    still_searching = search.is_searching
    search.on_verified(1438, START)
    assert (still_searching, search.is_searching, search.mtu) == (True, False, 1438)


def test_late_acknowledgement_of_the_first_size_restores_it():
    search = PathMtuSearch(overhead=62, mtu=65535)
    search.on_path_mtu(1500, START)
    while search.next_wake is not None:
        search.on_wake(search.next_wake)
        for size in search.take_probes():
            if size <= 1000:
                search.on_verified(size, START)
    assert search.mtu == 1000
    search.take_probes()
    search.on_verified(1438, START)
    assert (search.mtu, search.take_probes()) == (1438, [OVERSIZED])
