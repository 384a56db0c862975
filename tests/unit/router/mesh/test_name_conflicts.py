from __future__ import annotations

from collections.abc import Iterator

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.mesh.name_conflicts import (
    EXPIRY_S,
    DuplicateNameDetector,
    NameConflict,
    NameConflicts,
    decode_conflicts,
    read_since,
)

US = PeerName(0x7A0000000001)
CONFLICT = NameConflict(name=US, nickname="host1", original="10.0.0.1", copy="10.0.0.4", since=100)
ALIVE = (0.5, 0)


class _Channel:
    def __init__(self) -> None:
        self.sent: list[GossipData] = []

    def broadcast(self, data: GossipData) -> None:
        self.sent.append(data)

    gossip = broadcast

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        return False


def make_conflicts(since: int, name: PeerName = US) -> NameConflicts:
    conflicts = NameConflicts(name, since, since)
    conflicts.channel = _Channel()
    return conflicts


@pytest.fixture
def original() -> Iterator[NameConflicts]:
    yield make_conflicts(100)


def test_copy_learns_of_a_conflict_from_an_introduction(original: NameConflicts) -> None:
    original.note(CONFLICT, 1000.0)
    copy = make_conflicts(200)
    copy.learn_from(original.features(1001.0), 5000.0)  # clocks differ
    assert copy.find_own_conflict(5000.0) == CONFLICT
    assert original.find_own_conflict(1001.0) is None
    assert make_conflicts(200, PeerName(2)).find_own_conflict(1001.0) is None


def test_conflict_expires_when_both_hosts_are_no_longer_seen(original: NameConflicts) -> None:
    original.note(CONFLICT, 1000.0)
    assert original.current(1000.0 + EXPIRY_S) == (CONFLICT,)
    assert original.current(1001.0 + EXPIRY_S) == ()


def test_updates_are_relayed_only_while_they_are_new(original: NameConflicts) -> None:
    original.note(CONFLICT, 1000.0)
    state = original.complete_state(1010.0)
    assert state is not None
    third = make_conflicts(0, PeerName(3))
    assert third.on_gossip(state.encode(1010.0), 1010.0) is not None
    assert third.current(1010.0) == (CONFLICT,)
    assert third.on_gossip(state.encode(1012.0), 1012.0) is None
    assert third.current(1001.0 + EXPIRY_S) == ()


def test_renamed_copy_ends_the_conflict_permanently(original: NameConflicts) -> None:
    original.note(CONFLICT, 1000.0)
    late = original.complete_state(1001.0)
    assert late is not None
    original.end("10.0.0.4", US, 1002.0)
    original.end("10.0.0.1", PeerName(9), 1002.0)
    assert original.current(1002.0) == (CONFLICT,)
    original.end("10.0.0.4", PeerName(9), 1002.0)
    assert original.on_gossip(late.encode(1003.0), 1003.0) is None
    assert original.current(1003.0) == ()
    original.note(CONFLICT, 1004.0)
    assert original.current(1004.0) == (CONFLICT,)


@pytest.mark.parametrize(
    "data",
    [
        b"{",
        b"{}",
        b"[1]",
        b"[" * 10_000,
        b'[{"name":"x","nickname":"","original":"1.1.1.1","copy":"1.1.1.1","since":1,"copyUid":1,"age":1}]',
        b'[{"name":"7a:00:00:00:00:01","nickname":"","original":"x","copy":"1.1.1.1","since":1,"copyUid":1,"age":1}]',
        b'[{"name":"7a:00:00:00:00:01","nickname":"","original":"1.1.1.1","copy":"1.1.1.1","since":1,"copyUid":1,"age":-1}]',
        b'[{"name":"7a:00:00:00:00:01","nickname":"","original":"fe80::1%\\n","copy":"1.1.1.1","since":1,'
        b'"copyUid":1,"age":1}]',
        b'[{"name":"7a:00:00:00:00:01","nickname":"","original":"1.1.1.1","copy":"1.1.1.1","since":1,"copyUid":1,"age":1'
        + b"0" * 400
        + b"}]",
        b"[" + b" " * 20_000 + b"]",
    ],
)
def test_malformed_updates_are_rejected(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_conflicts(data, 1.0)


def test_our_largest_update_is_accepted_by_other_routers() -> None:
    """Otherwise all hosts would reject each other."""
    conflicts = make_conflicts(100)
    for number in range(100):
        conflict = NameConflict(
            name=PeerName(number + 1),
            nickname="\U00020000" * 3000,
            original="255.255.255.255",
            copy="255.255.255.254",
            since=10**15,
            copy_uid=(1 << 64) - 1,
        )
        conflicts.note(conflict, 1000.0)
    state = conflicts.complete_state(1000.0)
    assert state is not None
    assert decode_conflicts(state.encode(1000.0), 1000.0)
    make_conflicts(200).learn_from(conflicts.features(1000.0), 1000.0)


def test_missing_or_invalid_since_feature_is_ignored() -> None:
    assert read_since({"NameSince": "12"}) == 12
    assert [read_since({"NameSince": text}) for text in ("", "x", "-1", "²", "1" * 20)] == [None] * 5


def test_restarted_router_is_not_a_duplicate() -> None:
    detector = DuplicateNameDetector()
    assert detector.are_both_alive(US, 2, (5.0, 4), 10.0) is False, "its host lost power"
    assert detector.are_both_alive(US, 2, None, 10.0) is False
    # The old connection's reset was lost; the next keepalive probe will reveal that.
    assert detector.are_both_alive(US, 3, ALIVE, 10.0) is None
    assert detector.are_both_alive(US, 3, (2.1, 1), 12.1) is False


def test_two_routers_that_both_keep_sending_are_duplicates() -> None:
    detector = DuplicateNameDetector()
    assert detector.are_both_alive(US, 2, ALIVE, 10.0) is None
    assert detector.are_both_alive(US, 2, ALIVE, 11.0) is None
    assert detector.are_both_alive(US, 2, ALIVE, 12.5) is True
