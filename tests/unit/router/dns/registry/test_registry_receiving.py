"""How the registry handles repeated states, unknown peers and invalid gossip."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.fakes.names import lookup
from tests.unit.router.dns.registry_harness import (
    NOW,
    OTHER,
    THIRD,
    UNKNOWN,
    US,
    RegistryHarness,
    entry,
    make_harness,
)
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.registry import registry as registry_module
from weave_cli.router.dns.registry.entries import NameEntry, storage_order
from weave_cli.router.dns.registry.gossip import (
    PENDING_AFTER_LEAVING_S,
    PENDING_S,
    NameGossip,
    decode_message,
    encode_digest,
    encode_message,
)


def many(origin: PeerName = OTHER, count: int = 20) -> list[NameEntry]:
    """Entries of one peer, large enough in total for KnownStates to cache their hash."""
    return [entry(f"service-{n}", origin=origin, container=f"{n:064x}", address=n) for n in range(count)]


def test_known_state_is_skipped_until_something_changes(harness: RegistryHarness) -> None:
    assert harness.gossip(*many()) == sorted(many(), key=lambda record: record.identity)
    for later in (1, 30):
        assert harness.gossip(*many(), now=NOW + later) is None
    harness.registry.peers_forgotten([OTHER], NOW + 30)
    assert harness.registry.entries() == []
    assert harness.gossip(*many(), now=NOW + 60) == sorted(many(), key=lambda record: record.identity)


def test_clock_is_checked_for_a_known_state(harness: RegistryHarness) -> None:
    harness.gossip(*many())
    with pytest.raises(RemoteProtocolError, match=r"^host clock skew of -901s exceeds 900s limit$"):
        harness.registry.on_gossip(encode_message(int(NOW), many()), NOW + 901)


def digest_of(entries: list[NameEntry]) -> bytes:
    return encode_digest(int(NOW), NameGossip(entries).list_hashes(NOW))


def test_digest_of_an_equal_state_is_known_within_the_clock_limit(
    harness: RegistryHarness,
) -> None:
    registry = harness.registry
    assert registry.make_digest(NOW) is None and not registry.knows_digest(digest_of(many()), NOW)
    for part in (many()[10:], many()[:10]):
        registry.on_broadcast(OTHER, encode_message(int(NOW), part), NOW)
    assert registry.make_digest(NOW) == digest_of(many())
    assert registry.knows_digest(digest_of(many()), NOW + 900)
    assert not registry.knows_digest(digest_of([many()[0].tombstoned(NOW), *many()[1:]]), NOW)
    assert not registry.ipv6.knows_digest(digest_of(many()), NOW)
    with pytest.raises(RemoteProtocolError, match="clock skew of -901s"):
        registry.knows_digest(digest_of(many()), NOW + 901)


def test_digest_of_another_state_is_known_only_while_that_has_nothing_new(harness: RegistryHarness) -> None:
    swept = [*many(), entry("gone", origin=OTHER, container="c9", address=99).tombstoned(NOW - 7200)]
    for entries in (swept, many(UNKNOWN)):
        assert not harness.registry.knows_digest(digest_of(entries), NOW)
        harness.gossip(*entries)
    assert harness.registry.knows_digest(digest_of(swept), NOW)
    assert not harness.registry.knows_digest(digest_of(many(UNKNOWN)), NOW)
    harness.registry.peers_forgotten([OTHER], NOW)
    assert not harness.registry.knows_digest(digest_of(swept), NOW)


def test_entries_of_an_unknown_peer_are_accepted_once_it_is_known(harness: RegistryHarness) -> None:
    assert harness.gossip(*many(UNKNOWN)) is None
    harness.directory.nicknames[UNKNOWN] = "nine"
    assert harness.gossip(*many(UNKNOWN)) == sorted(many(UNKNOWN), key=lambda record: record.identity)


def test_names_that_arrive_just_before_their_peer_are_added_with_it(harness: RegistryHarness) -> None:
    early = entry("x", origin=UNKNOWN, container="c9", address=9)
    assert harness.gossip(early) is None
    harness.gossip(early.tombstoned(NOW), early.tombstoned(NOW).revived())
    harness.registry.on_wake(NOW + 0.5)
    assert harness.registry.entries() == [] and harness.registry.next_wake() == NOW + 1.0
    harness.directory.nicknames[UNKNOWN] = "nine"
    harness.registry.on_wake(NOW + 1.0)
    assert harness.registry.entries() == [early.tombstoned(NOW).revived()]
    assert harness.channel.gossiped == [[early.tombstoned(NOW).revived()]]
    assert harness.registry.next_wake() is None


def test_names_of_a_peer_that_never_joins_are_dropped(harness: RegistryHarness) -> None:
    harness.gossip(*many(UNKNOWN))
    now = NOW
    while (wake := harness.registry.next_wake()) is not None:
        assert wake > now
        now = wake
        harness.registry.on_wake(now)
    assert NOW + PENDING_S <= now <= NOW + PENDING_S + 1
    harness.directory.nicknames[UNKNOWN] = "nine"
    harness.registry.on_wake(now + 60)
    assert harness.registry.entries() == [] and harness.channel.gossiped == []


def test_names_of_a_briefly_absent_peer_return_with_it(harness: RegistryHarness) -> None:
    harness.gossip(*many())
    harness.registry.peers_forgotten([OTHER], NOW)
    del harness.directory.nicknames[OTHER]
    harness.registry.on_wake(NOW + 12)
    assert harness.registry.entries() == []
    harness.directory.nicknames[OTHER] = "two"
    harness.registry.on_wake(NOW + 13)
    assert harness.registry.entries() == sorted(many(), key=storage_order)
    harness.registry.on_wake(NOW + 60)
    assert harness.registry.next_wake() is None


def test_pending_names_of_a_departed_peer_expire(harness: RegistryHarness) -> None:
    harness.gossip(*many())
    harness.registry.peers_forgotten([OTHER], NOW)
    del harness.directory.nicknames[OTHER]
    harness.registry.on_wake(NOW + PENDING_AFTER_LEAVING_S)
    harness.directory.nicknames[OTHER] = "two"
    harness.registry.on_wake(NOW + PENDING_AFTER_LEAVING_S + 1)
    assert harness.registry.entries() == [] and harness.registry.next_wake() is None


def test_received_state_of_a_returning_peer_supersedes_the_pending_one(harness: RegistryHarness) -> None:
    record = entry("db", origin=OTHER, address=2)
    harness.gossip(record)
    harness.registry.peers_forgotten([OTHER], NOW)
    harness.gossip(record.tombstoned(NOW))
    harness.registry.on_wake(NOW + 1)
    assert harness.registry.entries() == [record.tombstoned(NOW)]


def test_our_changes_are_reasserted_against_a_cached_state(harness: RegistryHarness) -> None:
    harness.registry.add("service-1.weave.local.", f"{1:064x}", 1, NOW)
    harness.gossip(*many(US), *many())
    harness.take()
    harness.registry.remove(container=f"{1:064x}", now=NOW)
    version = next(
        record.version
        for record in harness.registry.entries()
        if record.container_id == f"{1:064x}" and record.origin == US
    )
    harness.take()
    harness.gossip(replace(many(US)[1], version=version + 5), *many())
    assert harness.take()[0][0].version == version + 6


def test_case_variants_from_another_peer_are_all_served_but_never_sent_together(
    harness: RegistryHarness,
) -> None:
    spellings = [entry("WEB", origin=OTHER), entry("Web", origin=OTHER), entry("web", origin=OTHER)]
    harness.gossip(*spellings)
    assert lookup(harness.registry, "wEb.weave.local.") == [1, 1, 1]

    def sent() -> list[str]:
        state = harness.registry.complete_state(NOW)
        assert state is not None
        return [record.hostname for record in decode_message(state.encode(NOW))[1]]

    assert sent() == ["WEB.weave.local."]
    harness.gossip(spellings[0].tombstoned(NOW))
    assert sent() == ["Web.weave.local."]


def test_too_many_names_close_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry_module, "MAX_ENTRIES", 30)
    harness = make_harness()
    harness.gossip(*many())
    with pytest.raises(RemoteProtocolError, match="nameserver gossip with 20 new names"):
        harness.gossip(*many(THIRD))
    assert len(harness.registry.entries()) == 20


@pytest.mark.parametrize("data", [b"", b"\x01\x02", b"\xff" * 20])
def test_invalid_message_closes_the_connection_and_changes_nothing(
    harness: RegistryHarness, data: bytes
) -> None:
    with pytest.raises(RemoteProtocolError):
        harness.registry.on_gossip(data, NOW)
    with pytest.raises(RemoteProtocolError):
        harness.registry.on_broadcast(OTHER, data, NOW)
    assert harness.registry.entries() == []
