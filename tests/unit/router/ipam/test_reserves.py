"""Whom a host asks for its reserve, and what a donor grants."""

from unittest.mock import Mock

import pytest

from tests.unit.router.ipam.reserve_mesh import ReserveMesh
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.reserves import Reserves


@pytest.mark.parametrize(("keep", "granted"), [(8, 30), (250, 4), (254, 0)])
def test_donor_keeps_the_level_that_the_requester_tries_to_reach(keep, granted):
    mesh = ReserveMesh("10.32.9.0/24")
    donor = mesh.join()
    requester = mesh.join(has_reserves=False)
    demands = {mesh.subnet: Demand(30, keep)}
    donor.allocator.reserves.on_request(requester.name, mesh.subnet.network, demands, mesh.now)
    mesh.wait(1)
    assert len(mesh.list_free(requester)) == granted


def start_without_responses():
    """A host that is short of addresses, and two donors whose responses the test controls."""
    mesh = ReserveMesh("10.32.9.0/24")
    first, second = mesh.join(), mesh.join()
    host = mesh.join(has_reserves=False)
    host.allocator.sender.ask_for_reserves = Mock(return_value=True)
    reserves = Reserves(host.name, host.allocator, is_observer=False, count_peers=lambda: 3)
    reserves.on_wake(1)
    assert list_asked(host) == [first.name]
    return host, reserves, first, second


def list_asked(host):
    return [call.args[0] for call in host.allocator.sender.ask_for_reserves.call_args_list]


def test_a_subnet_is_requested_from_one_donor_at_a_time_and_a_slow_one_is_asked_last():
    host, reserves, first, second = start_without_responses()
    host.allocator.peers.silent = frozenset({first.name})
    reserves.on_wake(3)
    assert list_asked(host) == [first.name]
    host.allocator.peers.silent = frozenset()
    reserves.on_wake(5)
    assert list_asked(host) == [first.name, second.name]


def test_a_donor_that_has_denied_is_not_asked_again():
    host, reserves, first, second = start_without_responses()
    for donor, now in ((first, 3), (second, 5)):
        assert any(view.is_refilling for view in reserves.view().values())
        for subnet in reserves.view():
            reserves.on_denied(donor.name, subnet.network)
        reserves.on_ring_update(donor.name)
        reserves.on_wake(now)
    assert list_asked(host) == [first.name, second.name]
    assert not any(view.is_refilling for view in reserves.view().values())
    assert reserves.next_wake() is None


@pytest.mark.refrains("fetch reserves")
def test_nothing_is_requested_before_the_review_is_due_or_while_the_host_is_paused():
    host, reserves, first, _ = start_without_responses()
    reserves.on_ring_update(first.name)
    reserves.on_wake(2)
    host.allocator.wait.wait_for_peer(100)
    reserves.on_wake(3)
    assert list_asked(host) == [first.name]


def test_a_share_that_has_arrived_does_not_delay_the_next_request():
    host, reserves, first, _ = start_without_responses()
    reserves.expect_share(first.name)
    reserves.on_ring_update(first.name)
    reserves.on_wake(3)
    assert list_asked(host) == [first.name, first.name]


@pytest.mark.acts("fetch reserves")
def test_a_subnet_is_used_even_if_only_the_part_below_a_smaller_one_is():
    mesh = ReserveMesh("10.32.9.0/24")
    mesh.join()
    host = mesh.join()
    before = len(mesh.list_free(host))
    host.allocator.set_network_parts([mesh.subnet.network, parse_cidr("10.32.9.224/28").network], mesh.now)
    assert mesh.run(host) is not None
    mesh.wait(10)
    assert len(mesh.list_free(host)) > 2 * before
