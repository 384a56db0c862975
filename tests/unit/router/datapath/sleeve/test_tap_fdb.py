from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.sleeve.tap_fdb import MacChange, TapFdb

ONE, TWO = PeerName(1), PeerName(2)
A, B = bytes.fromhex("0a0000000001"), bytes.fromhex("0a0000000002")


@pytest.fixture
def fdb() -> TapFdb:
    return TapFdb()


def test_learned_address_is_added_and_forgotten_address_is_removed(fdb: TapFdb) -> None:
    assert fdb.learned(A, ONE, 5.0) == MacChange(put=(A,))
    assert fdb.seen() == {A: (ONE, 5.0)}
    assert fdb.forgotten(A) == MacChange(drop=(A,))
    assert fdb.forgotten(A) == MacChange()
    assert fdb.seen() == {}


def test_addresses_are_found_by_their_peer(fdb: TapFdb) -> None:
    fdb.learned(A, ONE, 0)
    fdb.learned(B, TWO, 0)
    fdb.set_reached_by_vxlan(ONE, True)
    assert (fdb.find_at({ONE}), fdb.find_at({TWO})) == ({A: ONE}, {B: TWO})


def test_peers_that_the_kernel_reaches_are_not_behind_the_tap(fdb: TapFdb) -> None:
    fdb.learned(A, ONE, 0)
    fdb.learned(B, TWO, 0)
    assert fdb.set_reached_by_vxlan(ONE, True) == MacChange(drop=(A,))
    assert fdb.set_reached_by_vxlan(ONE, True) == MacChange()
    assert fdb.learned(A, ONE, 1) == MacChange()
    assert fdb.wanted() == (B,)
    assert fdb.set_reached_by_vxlan(ONE, False) == MacChange(put=(A,))


def test_address_moves_between_sleeve_and_vxlan_peers(fdb: TapFdb) -> None:
    fdb.set_reached_by_vxlan(ONE, True)
    fdb.learned(A, TWO, 0)
    assert fdb.learned(A, ONE, 1) == MacChange(drop=(A,))
    assert fdb.learned(A, TWO, 2) == MacChange(put=(A,))


def test_clear_removes_all_entries(fdb: TapFdb) -> None:
    fdb.set_reached_by_vxlan(ONE, True)
    fdb.learned(A, ONE, 0)
    fdb.learned(B, TWO, 0)
    assert fdb.clear() == MacChange(drop=(B,))
    assert fdb.wanted() == ()


_PEERS = st.sampled_from([ONE, TWO])
_CALLS = st.lists(
    st.one_of(
        st.tuples(st.just("learned"), st.sampled_from([A, B]), _PEERS),
        st.tuples(st.just("forgotten"), st.sampled_from([A, B])),
        st.tuples(st.just("set_reached_by_vxlan"), _PEERS, st.booleans()),
        st.tuples(st.just("clear")),
    )
)


@given(_CALLS)
def test_changes_add_up_to_the_wanted_entries(calls: list[tuple[str, ...]]) -> None:
    fdb, entries = TapFdb(), set[bytes]()
    for verb, *arguments in calls:
        more = [0.0] if verb == "learned" else []
        change = getattr(fdb, verb)(*arguments, *more)
        entries = (entries - set(change.drop)) | set(change.put)
        assert entries == set(fdb.wanted())
