"""Address allocation in a range shared by routers of both kinds."""

from __future__ import annotations

import threading
from collections.abc import Callable

import pytest

from tests.interop.conftest import MakePeer
from tests.interop.go_version import go_version
from tests.interop.parameters import PAIRS
from tests.interop.peers import Peer, logs_of, start_pair, wait_for_mesh
from tests.kernel.harness.programs import eventually

SMALL_RANGE = "10.32.0.0/26"
#: The first and last addresses of a subnet are never allocated.
USABLE = 62


@PAIRS
def test_peers_request_space_until_the_range_is_full(make_peer: MakePeer, dialled: str, dialler: str) -> None:
    one, two = make_peer(dialled), make_peer(dialler)
    start_pair(one, two, SMALL_RANGE)
    allocated = [two.allocate("first")]
    allocated += [one.allocate(f"c{number}") for number in range(USABLE - 1)]
    assert len(set(allocated)) == USABLE
    late: list[str] = []
    waiting = threading.Thread(target=lambda: late.append(two.allocate("late", timeout_s=60)))
    waiting.start()
    one.release("c7")
    waiting.join()
    assert late == [allocated[8]]


@PAIRS
def test_addresses_alternate_without_a_duplicate(make_peer: MakePeer, dialled: str, dialler: str) -> None:
    one, two = make_peer(dialled), make_peer(dialler)
    start_pair(one, two, SMALL_RANGE)
    allocated = [peer.allocate(f"c{number}") for number in range(USABLE // 2) for peer in (one, two)]
    assert len(set(allocated)) == USABLE


@PAIRS
def test_a_claimed_address_is_fetched_and_one_in_use_refused(
    make_peer: MakePeer, dialled: str, dialler: str
) -> None:
    one, two = make_peer(dialled), make_peer(dialler)
    start_pair(one, two, SMALL_RANGE)
    taken = one.allocate("c1")
    two.allocate("c2")
    assert two.claim("mine", taken) == 400
    assert two.claim("mine", "10.32.0.9/26") == 204
    assert one.claim("theirs", "10.32.0.60/26") == 204
    assert one.claim("theirs", "10.32.0.9/26") == 400
    assert two.claim("mine", "10.32.0.60/26") == 400


@PAIRS
@pytest.mark.parametrize("end", [Peer.stop, Peer.kill], ids=["stopped", "killed"])
def test_addresses_survive_a_restart(
    make_peer: MakePeer, dialled: str, dialler: str, end: Callable[[Peer], object]
) -> None:
    one, two = make_peer(dialled), make_peer(dialler)
    start_pair(one, two, SMALL_RANGE)
    allocated = {
        peer: {f"c{number}": peer.allocate(f"c{number}") for number in range(5)} for peer in (one, two)
    }
    for peer in (one, two):
        end(peer)
        # Pass the peer: a router without stored state would otherwise create a new ring on its own.
        peer.start(one if peer is two else two, address_range=SMALL_RANGE)
        peer.reclaim(allocated[peer])
        eventually(
            lambda: one.known_peers() == two.known_peers() == {one.name, two.name},
            lambda: logs_of(one, two),
        )
        fresh = {holder: holder.allocate(f"after{peer.nickname}") for holder in (one, two)}
        assert not {*fresh.values()} & {cidr for held in allocated.values() for cidr in held.values()}
        for holder in (one, two):
            allocated[holder][f"after{peer.nickname}"] = fresh[holder]


@PAIRS
@pytest.mark.parametrize("leaver", [0, 1], ids=["dialled-leaves", "dialler-leaves"])
def test_a_reset_peer_hands_over_all_its_space(
    make_peer: MakePeer, dialled: str, dialler: str, leaver: int
) -> None:
    pair = make_peer(dialled), make_peer(dialler)
    start_pair(*pair, SMALL_RANGE)
    leaving, staying = pair[leaver], pair[1 - leaver]
    kept = staying.allocate("kept")
    leaving.allocate("lost")
    assert leaving.leave()[0] == 204
    if leaving.kind == "go":  # it responds before it has sent the handover
        eventually(
            lambda: {entry["Peer"] for entry in staying.report()["IPAM"]["Entries"]} == {staying.name},
            lambda: logs_of(*pair),
        )
    leaving.kill()
    leaving.reset_state()
    allocated = [staying.allocate(f"c{number}") for number in range(USABLE - 1)]
    assert len({kept, *allocated}) == USABLE
    leaving.start(address_range=SMALL_RANGE)
    staying.connect(leaving)
    # A router that has not received the ring yet would create its own.
    eventually(lambda: leaving.report()["IPAM"]["Entries"], lambda: logs_of(*pair))
    staying.release("c1")
    assert leaving.allocate("again") == allocated[1]


@PAIRS
@pytest.mark.parametrize("victim", [0, 1], ids=["dialled-dies", "dialler-dies"])
def test_ranges_of_a_removed_peer_are_taken_over(
    make_peer: MakePeer, dialled: str, dialler: str, victim: int
) -> None:
    pair = make_peer(dialled), make_peer(dialler)
    start_pair(*pair, SMALL_RANGE)
    dead, staying = pair[victim], pair[1 - victim]
    kept = staying.allocate("kept")
    dead.allocate("lost")
    dead.kill()
    eventually(lambda: staying.known_peers() == {staying.name}, lambda: logs_of(*pair))
    staying.take_over(dead)
    allocated = [staying.allocate(f"c{number}") for number in range(USABLE - 1)]
    assert len({kept, *allocated}) == USABLE


def test_a_ring_created_by_go_routers_is_adopted(make_peer: MakePeer) -> None:
    """Three Go routers create the ring; versions before 1.6 divide the range differently from ours."""
    others = [make_peer("go") for _ in range(3)]
    ours = make_peer("our")
    for peer in others:
        # A majority of five is three.
        peer.start(
            *others[: others.index(peer)], address_range=SMALL_RANGE, options=peer.consensus_options(5)
        )
    ours.start(others[0], address_range=SMALL_RANGE, options=("--ipalloc-init=observer",))
    wait_for_mesh(*others, ours)
    allocated = [others[0].allocate("c0")]
    eventually(lambda: ours.report()["IPAM"]["Entries"], lambda: logs_of(*others, ours), 60)
    sizes = [entry["Size"] for entry in ours.report()["IPAM"]["Entries"]]
    assert sizes == ([32, 16, 16] if go_version().halves_ranges else [22, 21, 21])
    allocated += [ours.allocate(f"c{number}") for number in range(USABLE - 1)]
    assert len(set(allocated)) == USABLE
