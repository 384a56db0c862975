"""Addresses that were used as fixed ones stay free for their next use."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from tests.fakes.router_disk import JournalStore
from tests.unit.router.ipam.builders import BIG, US, WHOLE, Host
from tests.unit.router.ipam.reserve_mesh import ReserveMesh
from weave_cli.net.addresses import Range, parse_address, parse_cidr
from weave_cli.router.ipam.fixed_addresses import MAX_FIXED, FixedAddresses
from weave_cli.router.ipam.operations import PendingClaim
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router.ipam.space_requests import Donor


@pytest.mark.parametrize(("subnet", "fixed"), [("10.32.9.0/28", 13), ("10.32.9.0/24", 180)])
def test_fixed_address_stays_out_of_the_reserve_of_a_later_host(subnet, fixed):
    mesh = ReserveMesh(subnet)
    one = mesh.join()
    assert mesh.run_and_remove(one, fixed)
    mesh.restart(one)
    idle = [mesh.join(), mesh.join()]
    assert all(len(mesh.list_free(peer)) >= 2 for peer in idle)
    mesh.cut([one], idle)
    assert mesh.run_and_remove(one, fixed)


def test_fixed_address_is_allocated_last_after_a_restart():
    mesh = ReserveMesh("10.32.9.0/29")
    one = mesh.join()
    assert mesh.run_and_remove(one, 1)
    mesh.restart(one)
    assert [mesh.run(one) for _ in range(7)] == [2, 3, 4, 5, 6, 1, None]


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("user", [0, 1, 2])
def test_fixed_address_is_the_last_one_of_the_whole_mesh(user, seed):
    mesh = ReserveMesh("10.32.9.0/28", seed=seed)
    peers = [mesh.join() for _ in range(3)]
    assert mesh.run_and_remove(peers[1], 2)
    addresses = [mesh.run(peers[user]) for _ in range(15)]
    assert sorted(addresses[:13]) == [1, *range(3, 15)]
    assert addresses[13:] == [2, None]


def test_fixed_address_is_used_while_the_other_hosts_are_unreachable():
    mesh = ReserveMesh("10.32.9.0/28")
    one, two = mesh.join(), mesh.join()
    assert mesh.run_and_remove(two, 2)
    mesh.wait(10)
    mesh.cut([one], [two])
    assert [mesh.run(two) for _ in mesh.list_free(two)][-1] == 2


def test_another_host_gets_a_fixed_address_by_asking_for_it():
    mesh = ReserveMesh("10.32.9.0/28")
    one, two = mesh.join(), mesh.join()
    assert all(mesh.run_and_remove(peer, 2) for peer in (one, two, one))


@pytest.mark.parametrize("flag", ["is_local_only", "is_in_use"])
def test_claim_of_an_automatic_address_does_not_make_it_a_fixed_one(flag):
    mesh = ReserveMesh("10.32.9.0/28")
    one = mesh.join()
    flags = {"is_in_use": False, "is_container": False, flag: True}
    one.do(
        lambda allocator: allocator.claim(
            PendingClaim(0, "web", parse_cidr("10.32.9.1/28"), **flags), mesh.now
        )
    )
    one.delete("web")
    assert mesh.run(one) == 1


def test_address_that_was_claimed_longest_ago_is_forgotten():
    fixed = FixedAddresses(range(MAX_FIXED))
    assert not fixed.add(0)
    assert fixed.add(MAX_FIXED)
    assert fixed.ranges == [Range(0, 1), Range(2, MAX_FIXED + 1)]


def test_stored_format(tmp_path):
    addresses = (parse_address("10.32.9.13"), parse_address("10.32.0.7"))
    with closing(JournalStore(tmp_path / "weave.db")) as store:
        store.journal.save_fixed(addresses)
        store.commit()
    with closing(JournalStore(tmp_path / "weave.db")) as store:
        assert store.find_text("fixed_addresses") == "10.32.9.13 10.32.0.7"
        assert store.journal.load().fixed == addresses
        store.save_text("fixed_addresses", "10.32.9")
        store.commit()
        assert store.journal.load().fixed == ()


def test_only_a_prompt_second_request_counts_as_a_repetition():
    pool = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=WHOLE.size)])).pool
    wanted = Range(WHOLE.start + 1, WHOLE.start + 3)
    for address in range(wanted.start, wanted.end):
        pool.remember_fixed(address)
    messenger = Mock()  # an ephemeral host, which passes the request to its lease and keeps the addresses
    donor = Donor(pool, messenger)

    def is_served(now):
        messenger.reset_mock()
        donor.serve(wanted, BIG, now, is_for_reserve=False)
        return messenger.lease.request_grant.called

    assert [is_served(now) for now in (0, 12, 23, 24)] == [False, False, True, False]
