from __future__ import annotations

from unittest.mock import Mock

import pytest

from tests.unit.router.ipam.builders import BIG, SMALL, SUBNET, US, WHOLE, Host, others_own_all
from weave_cli.net.addresses import Range, parse_address, parse_cidr
from weave_cli.router.ipam.claim_queue import MAX_CLAIM_ATTEMPTS
from weave_cli.router.ipam.operations import Cause, PendingAllocation, PendingClaim, Refused, Succeeded
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router_api.error_reasons import Reason


def test_one_space_request_serves_all_pending_allocations_in_a_subnet() -> None:
    host = Host(others_own_all())
    for _ in range(5):
        host.allocate()
    host.operations.retry(0.0)
    assert len(host.messenger.asked) == 1
    assert host.messenger.asked[0][1] == WHOLE


def test_denied_request_goes_to_the_next_peer_and_then_waits_for_the_timeout() -> None:
    host = Host(others_own_all())
    host.allocate()
    (first, _) = host.messenger.asked[0]
    host.operations.on_denied(WHOLE, first)
    assert {peer for peer, _ in host.messenger.asked} == {BIG, SMALL}
    host.operations.on_denied(WHOLE, host.messenger.asked[1][0])
    assert len(host.messenger.asked) == 2
    host.operations.retry(5.0, Cause.TIMEOUT)
    assert len(host.messenger.asked) == 3


def test_peers_without_free_space_in_the_subnet_are_asked_only_if_no_other_has_any() -> None:
    host = Host(others_own_all(big=0))
    host.allocate(parse_cidr("10.0.0.128/25"))
    assert host.messenger.asked == [(SMALL, parse_cidr("10.0.0.128/25").network)]
    host.allocate(parse_cidr("10.0.0.0/25"))
    assert host.messenger.asked[1:] == [(BIG, parse_cidr("10.0.0.0/25").network)]


def test_unreachable_peers_are_skipped() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    host.allocate()
    assert host.messenger.asked == [(SMALL, WHOLE)]


def test_peers_with_more_space_are_asked_more_often() -> None:
    host = Host(others_own_all(big=192, small=10))
    for _ in range(200):
        waiting = host.allocate()
        host.operations.retry(0.0, Cause.TIMEOUT)
        host.operations.cancel(waiting)
    asked = [peer for peer, _ in host.messenger.asked]
    assert asked.count(BIG) > 3 * asked.count(SMALL) > 0


def test_denial_for_a_subnet_does_not_fail_a_claim_inside_it() -> None:
    host = Host(others_own_all())
    host.allocate()
    claim = host.claim("10.0.0.200/24")
    host.operations.on_denied(WHOLE, BIG)
    assert host.events() == []
    address = parse_address("10.0.0.200")
    host.operations.on_denied(Range(address, address + 1), SMALL)
    assert host.events() == []
    host.operations.claims.on_ring_update(BIG)
    assert host.events() == []
    host.operations.claims.on_ring_update(SMALL)
    assert host.events() == [
        Refused(
            claim,
            "Unable to claim: address 10.0.0.200/24 is owned by other peer peer 3",
            Reason.OWNED_BY_PEER,
        )
    ]


def test_claim_makes_one_attempt_per_timeout() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    claim = host.claim("10.0.0.9/24")
    for attempt in range(1, MAX_CLAIM_ATTEMPTS):
        host.operations.retry(0.0)
        host.operations.retry(0.0)
        assert host.events() == []
        assert host.operations.claims.pending[0].unreachable_attempts == attempt
        host.operations.retry(0.0, Cause.TIMEOUT)
    assert host.events() == [
        Refused(
            claim,
            "Unable to claim: address 10.0.0.9/24 is owned by other peer peer 2"
            " - unknown relay destination: 00:00:00:00:00:02",
            Reason.OWNED_BY_PEER,
        )
    ]


def test_claim_does_not_fail_while_the_owner_is_reachable() -> None:
    host = Host(others_own_all())
    host.claim("10.0.0.9/24")
    for _ in range(2 * MAX_CLAIM_ATTEMPTS):
        host.operations.retry(0.0, Cause.TIMEOUT)
    assert host.events() == []
    assert len(host.messenger.asked) == 1 + 2 * MAX_CLAIM_ATTEMPTS


def test_non_blocking_claim_that_fails_later_is_only_logged() -> None:
    host = Host(None)
    non_blocking = host.claim("10.0.0.10/24", early=True)
    host.pool.divide([US])
    host.pool.use("first", parse_cidr("10.0.0.10/24"), is_container=False)
    host.operations.retry(0.0, Cause.GAIN)
    assert host.events() == [Succeeded(non_blocking, parse_cidr("10.0.0.10/24"))]
    assert not host.operations.is_waiting


def test_repeated_non_blocking_claims_are_merged() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    for number in range(3):
        pending = PendingClaim(
            number, "10.0.0.10", parse_cidr("10.0.0.10/24"), is_container=False, is_in_use=True
        )
        host.operations.claims.add(pending, 0.0)
    assert len(host.events()) == 3
    assert len(host.operations.claims.pending) == 1


def test_waits_end_in_the_order_ring_claims_allocations() -> None:
    host = Host(None)
    allocation = host.allocate()
    claim = host.claim("10.0.0.1/24")
    host.operations.wait_for_ring(77, 0.0)
    host.pool.divide([US])
    host.operations.retry(0.0, Cause.GAIN)
    assert host.events() == [
        Succeeded(77, None),
        Succeeded(claim, parse_cidr("10.0.0.1/24")),
        Succeeded(allocation, parse_cidr("10.0.0.2/24")),
    ]


def test_address_of_a_stopped_container_is_released_for_an_exact_request() -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=256)]))
    address = parse_address("10.0.0.7")
    only = Range(address, address + 1)

    def claim(owner: str, *, has_stopped: bool = False) -> object:
        host.operations.claims.add(
            PendingClaim(1, owner, parse_cidr("10.0.0.7/24"), is_container=has_stopped, is_in_use=False), 0.0
        )
        return type(host.operations.outcomes.popleft())

    for _ in range(2):  # it starts, stops, and starts again
        assert claim("10.0.0.7") is Succeeded
        host.operations.claims.release_spare(only)
        assert claim("another") is Refused
        assert claim("10.0.0.7", has_stopped=True) is Succeeded
    host.operations.claims.release_spare(WHOLE)
    assert not host.pool.has_free(Range(address, address + 1)), "any other address can be granted instead"
    host.operations.claims.release_spare(only)
    assert host.pool.has_free(Range(address, address + 1))
    assert claim("10.0.0.7", has_stopped=True) is Succeeded
    assert claim("another") is Succeeded
    host.operations.claims.release_spare(only)
    assert host.pool.allocations.owner_of(address) == "another"


def test_released_address_is_no_longer_spare() -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=256)]))
    cidr = parse_cidr("10.0.0.7/24")

    def claim(owner: str) -> object:
        host.operations.claims.add(PendingClaim(1, owner, cidr, is_container=True, is_in_use=False), 0.0)
        return type(host.events()[0])

    assert claim("10.0.0.7") is Succeeded
    host.pool.release("10.0.0.7", cidr)
    assert claim("attached") is Succeeded
    assert claim("another") is Refused
    host.operations.claims.release_spare(Range(cidr.address, cidr.address + 1))
    assert host.pool.allocations.owner_of(cidr.address) == "attached"


@pytest.mark.parametrize(
    ("holder", "address", "code", "owner"),
    [
        ("web", "10.0.0.7/24", Reason.ADDRESS_IN_USE, "web"),
        ("_", "10.0.0.7/24", Reason.ADDRESS_IN_USE, ""),
        ("web", "192.168.0.7/24", Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, "web"),
    ],
)
def test_refusal_of_an_address_in_use_has_a_code(holder: str, address: str, code: Reason, owner: str) -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=256)]))
    host.pool.use(holder, parse_cidr(address), is_container=False)
    host.claim(address)
    host.allocate(parse_cidr("192.168.0.0/24"))
    refusals = [(event.reason, event.owner) for event in host.events() if isinstance(event, Refused)]
    assert refusals == [(code, owner), (Reason.SUBNET_OUT_OF_RANGE, "")]


def test_local_claim_does_not_ask_the_owner() -> None:
    host = Host(others_own_all())
    claim = PendingClaim(
        1, "c1", parse_cidr("10.0.0.5/24"), is_container=False, is_in_use=False, is_local_only=True
    )
    host.operations.claims.add(claim, 0.0)
    (event,) = host.events()
    assert isinstance(event, Refused) and event.reason is Reason.OWNED_BY_PEER
    assert host.messenger.asked == []


def test_only_the_asked_owner_can_deny_an_address_in_use_and_its_loss_is_reported() -> None:
    host = Host(others_own_all())
    host.messenger.lease = Mock(was_ephemeral=True)
    host.claim("10.0.0.5/24", early=True)
    (_, wanted) = host.messenger.asked[0]
    for peer, count in ((SMALL, 0), (BIG, 1)):
        host.operations.on_denied(wanted, peer)
        host.operations.claims.on_ring_update(peer)
        assert host.messenger.lease.listener.on_address_lost.call_count == count


@pytest.mark.parametrize("is_in_use", [True, False])
def test_during_a_pause_only_an_address_in_use_is_recorded(is_in_use: bool) -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US)]))
    host.messenger.is_waiting_for_peer = True
    host.claim("10.0.0.5/24", early=is_in_use)
    host.allocate()
    host.operations.retry(5.0, Cause.TIMEOUT)
    assert host.events() == [Succeeded(1, parse_cidr("10.0.0.5/24"))] * is_in_use


def test_a_cancellation_leaves_the_other_operations_waiting() -> None:
    host = Host(None)
    for request in (10, 11):
        host.operations.wait_for_ring(request, 0.0)
    cancelled = [10, host.allocate(), host.claim("10.0.0.5/24")]
    remaining = [11, host.claim("10.0.0.6/24"), host.allocate()]
    for request in cancelled:
        host.operations.cancel(request)
    host.pool.divide([US])
    for _ in range(2):
        host.operations.retry(0.0)
    assert [event.request for event in host.events()] == remaining


def with_only_a_last_resort() -> Host:
    """A host whose free addresses are kept for a smaller network, and whose peer does not respond."""
    entries = [Entry(token=WHOLE.start, peer=BIG, free=200), Entry(token=WHOLE.start + 200, peer=US, free=56)]
    host = Host(Ring(WHOLE, entries))
    host.pool.network_parts = (parse_cidr("10.0.0.192/26").network,)
    return host


def test_an_owner_whose_request_is_repeated_gets_one_address_after_a_timeout() -> None:
    host = with_only_a_last_resort()
    for request in (1, 2):
        host.operations.allocations.add(PendingAllocation(request, "web", SUBNET, is_container=True), 0.0)
    assert host.events() == []
    host.operations.retry(5.0, Cause.TIMEOUT)
    first, second = host.events()
    assert first.cidr == second.cidr and host.pool.allocations.cidrs_of("web") == [first.cidr]


def test_a_retry_without_a_change_sends_nothing_and_keeps_the_last_resort() -> None:
    host = with_only_a_last_resort()
    host.allocate()
    host.claim("10.0.0.5/24")
    asked = list(host.messenger.asked)
    for _ in range(3):
        host.operations.retry(1.0)
    assert (host.events(), host.messenger.asked) == ([], asked)


@pytest.mark.parametrize("cause", Cause)
def test_no_retry_allocates_on_a_blocked_host(cause: Cause) -> None:
    host = Host(None)
    request = host.allocate()
    host.pool.divide([US])
    host.messenger.blocked = "this host is a copy"
    host.operations.retry(0.0, cause)
    assert host.events() == [Refused(request, "this host is a copy")]
