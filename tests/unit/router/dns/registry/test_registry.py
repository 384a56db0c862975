"""The registry in isolation: what it announces and accepts, compared with a recorded Go router."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.fakes.names import lookup
from tests.unit.router.dns.registry_harness import (
    NOW,
    OTHER,
    THIRD,
    UNKNOWN,
    US,
    RegistryHarness,
    entries_of,
    entry,
    entry_of,
    make_harness,
)
from tests.vectors.load import load
from weave_cli.base.constants import EXTERN_OWNER
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import parse_peer_name
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.gossip import decode_message, encode_message
from weave_cli.router.dns.registry.registry import REPEAT_AFTER_S, TOMBSTONE_LIFE_S


@pytest.mark.parametrize(
    "vector", load("nameserver-merge")["vectors"], ids=lambda vector: str(vector["name"])
)
def test_gossip_is_merged_as_by_a_go_router(vector: dict[str, Any]) -> None:
    harness = make_harness(parse_peer_name(vector["self"]))
    now = NOW
    before = [entry_of(fields) for fields in vector["before"]]
    for known in before:
        if known.origin == US:
            harness.registry.add(known.hostname, known.container_id, known.address, now)
    harness.gossip(*(known for known in before if known.origin != US))
    assert harness.registry.entries() == before
    harness.take()
    incoming = [entry_of(fields) for fields in vector["incoming_entries"]]
    data = encode_message(int(now) + vector["incoming_timestamp_minus_now"], incoming)
    if "error" in vector:
        text = vector["error"].replace("Ns", f"{vector['incoming_timestamp_minus_now']}s")
        with pytest.raises(RemoteProtocolError) as caught:
            harness.registry.on_gossip(data, now)
        assert caught.value.message == text
        assert harness.registry.entries() == before
        return
    relayed = entries_of(harness.registry.on_gossip(data, now))
    # Tombstones that the recorded router created have the time of the recording.
    own_tombstones = {
        fields["Tombstone"]
        for fields in vector["after"]
        if fields["Tombstone"] not in {sent.tombstone for sent in incoming}
    }

    def expected(part: list[dict[str, Any]]) -> list[NameEntry]:
        entries = [entry_of(fields) for fields in part]
        return [
            replace(record, tombstone=int(now)) if record.tombstone in own_tombstones - {0} else record
            for record in entries
        ]

    assert harness.registry.entries() == expected(vector["after"])
    assert relayed == (None if vector["delta"] is None else expected(vector["delta"]))
    corrected = [
        record for record in expected(vector["after"]) if record.origin == US and record not in incoming
    ]
    assert harness.take() == ([corrected] if corrected and corrected != before else [])


def test_reverse_lookup_returns_the_container_hostname_on_every_host() -> None:
    """This also holds after a restart, and for entries relayed by a router that ignores the marker."""
    here, there = make_harness(), make_harness(OTHER)

    def add() -> None:
        here.registry.add("c2.weave.local.", "c2", 2, NOW)
        here.registry.add("seetwo.weave.local.", "c2", 2, NOW, is_hostname=True)
        here.registry.add("zzz.weave.local.", "c2", 2, NOW)

    add()
    assert here.registry.reverse(2) == "seetwo.weave.local."
    there.gossip(*here.registry.entries())
    assert there.registry.reverse(2) == "seetwo.weave.local."

    here.registry.remove(container="c2", now=NOW)
    there.gossip(*here.registry.entries())
    assert there.registry.reverse(2) is None

    here = make_harness()
    add()
    here.gossip(*there.registry.entries())  # corrects the other host's stale state
    there.gossip(*here.registry.entries())
    assert here.registry.reverse(2) == there.registry.reverse(2) == "seetwo.weave.local."
    assert [record.is_hostname for record in there.registry.entries()] == [False, True, False]


def test_alias_that_becomes_the_hostname_is_announced_as_such(harness: RegistryHarness) -> None:
    for name in ("a", "b"):
        harness.registry.add(f"{name}.weave.local.", "c1", 1, NOW)
    assert harness.registry.reverse(1) == "a.weave.local."
    harness.take()
    harness.registry.add("b.weave.local.", "c1", 1, NOW, is_hostname=True)
    ((announced,),) = harness.take()
    assert announced.is_hostname and harness.registry.reverse(1) == "b.weave.local."
    harness.registry.add("b.weave.local.", "c1", 1, NOW)  # by a caller that does not know it is the hostname
    assert harness.take() == [[announced]] and harness.registry.reverse(1) == "b.weave.local."


def test_only_hostnames_get_the_reserved_versions() -> None:
    record = entry()
    for _ in range(200):
        record = record.tombstoned(NOW).revived()
        assert not record.is_hostname
    for _ in range(3):
        record = record.tombstoned(NOW).revived(is_hostname=True)
        assert record.is_hostname


def test_new_name_is_announced_at_once_and_once_more(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local", "c1", 1, NOW)
    harness.registry.add("db.weave.local.", "c2", 2, NOW + 1)
    assert harness.take() == [[entry()], [entry("db", container="c2", address=2)]]
    assert harness.registry.next_wake() == NOW + REPEAT_AFTER_S
    harness.registry.on_wake(NOW + REPEAT_AFTER_S)
    assert harness.take() == [[entry("db", container="c2", address=2), entry()]]
    assert harness.registry.next_wake() is None


def test_repeated_announcement_has_the_current_state(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.registry.remove(container="c1", now=NOW + 1)
    harness.take()
    harness.registry.on_wake(NOW + REPEAT_AFTER_S)
    assert harness.take() == [[entry().tombstoned(NOW + 1)]]


def test_names_outside_the_domain_are_ignored(harness: RegistryHarness) -> None:
    harness.registry.add("web.example.com.", "c1", 1, NOW)
    assert harness.registry.entries() == [] and harness.take() == []


def test_adding_again_changes_nothing_but_is_announced(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    generation = harness.registry.generation
    harness.registry.add("web.weave.local.", "c1", 1, NOW + 1)
    assert harness.take() == [[entry()], [entry()]]
    assert harness.registry.generation == generation


def test_adding_after_removing_raises_the_version_above_the_tombstone(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.registry.remove(hostname="WEB.weave.local", now=NOW)
    assert lookup(harness.registry, "web.weave.local.") == []
    harness.registry.add("web.weave.local.", "c1", 1, NOW + 1)
    assert harness.registry.entries() == [replace(entry(), version=2)]
    assert lookup(harness.registry, "web.weave.local.") == [1]


def test_different_letter_case_does_not_create_a_second_entry(harness: RegistryHarness) -> None:
    harness.registry.add("Web.weave.local.", "c1", 1, NOW)
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.registry.remove(hostname="web.weave.local.", now=NOW)
    harness.registry.add("WEB.weave.local.", "c1", 1, NOW)
    (only,) = harness.registry.entries()
    assert only.hostname == "Web.weave.local." and only.version == 2
    harness.registry.remove(now=NOW)
    harness.registry.on_wake(NOW + TOMBSTONE_LIFE_S + 1)
    harness.registry.on_wake(NOW + 2 * TOMBSTONE_LIFE_S + 2)
    harness.registry.add("web.weave.local.", "c1", 1, NOW + 3 * TOMBSTONE_LIFE_S)
    assert harness.registry.entries() == [entry()]


@pytest.mark.parametrize(
    ("filters", "left"),
    [
        ({"container": "c1"}, {("db", 3)}),
        ({"address": 2}, {("web", 1), ("db", 3)}),
        ({"hostname": "Web.Weave.Local."}, {("web", 2), ("db", 3)}),
        ({"hostname": "web.weave.local", "address": 1, "container": "c1"}, {("web", 2), ("db", 3)}),
        ({"container": "c1", "address": 3}, {("web", 1), ("web", 2), ("db", 3)}),
        ({}, set()),
    ],
)
def test_remove_affects_our_live_entries_that_match_all_filters(
    harness: RegistryHarness, filters: dict[str, Any], left: set[tuple[str, int]]
) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.registry.add("Web2.weave.local.", "c1", 2, NOW)
    harness.registry.add("db.weave.local.", "c2", 3, NOW)
    foreign = entry(origin=OTHER)
    harness.gossip(foreign)
    harness.take()
    harness.registry.remove(**filters, now=NOW)
    alive = [record for record in harness.registry.entries() if record.is_alive]
    assert foreign in alive
    assert {
        (record.hostname[:3].lower().rstrip("."), record.address) for record in alive if record != foreign
    } == left
    announced = [record for message in harness.take() for record in message]
    assert len(announced) == 3 - len(left) and not any(record.is_alive for record in announced)
    harness.registry.remove(**filters, now=NOW + 1)
    assert harness.take() == []


def test_relayed_broadcast_keeps_its_timestamp_drops_unknown_peers_and_corrects_our_entries(
    harness: RegistryHarness,
) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.take()
    wrong = replace(entry(), version=4, tombstone=77)
    known, unknown = entry("db", origin=OTHER, container="c2"), entry("x", origin=UNKNOWN)
    harness.gossip(known)
    data = encode_message(int(NOW) - 800, [wrong, known, unknown])
    relayed = harness.registry.on_broadcast(OTHER, data, NOW)
    assert relayed is not None
    corrected = replace(entry(), version=5)
    assert decode_message(relayed.encode(NOW + 5)) == (int(NOW) - 800, [known, corrected])
    assert harness.take() == [[corrected]]
    assert harness.registry.on_broadcast(OTHER, encode_message(int(NOW), [unknown]), NOW) is None


def test_duplicate_entry_in_one_message_is_merged(harness: RegistryHarness) -> None:
    old = entry(origin=OTHER)
    assert harness.gossip(old, old.tombstoned(NOW)) == [old.tombstoned(NOW)]


def test_stale_entries_from_a_previous_run_are_tombstoned_and_can_be_added_again(
    harness: RegistryHarness,
) -> None:
    stale = replace(entry(), version=3)
    assert harness.gossip(stale) == [stale.tombstoned(NOW)]
    assert harness.take() == [[stale.tombstoned(NOW)]]
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    assert harness.take() == [[replace(entry(), version=5)]]


def test_lookup_ignores_case_and_reverse_lookup_finds_the_name(harness: RegistryHarness) -> None:
    harness.registry.add("Web.weave.local.", "c1", 1, NOW)
    harness.gossip(entry(origin=OTHER, address=2), entry("zzz", origin=OTHER, address=1))
    assert lookup(harness.registry, "wEB.WEAVE.local.") == [1, 2]
    assert harness.registry.reverse(1) == "Web.weave.local."
    assert harness.registry.reverse(3) is None
    harness.registry.remove(container="c1", now=NOW)
    assert lookup(harness.registry, "web.weave.local.") == [2]
    assert harness.registry.reverse(1) == "zzz.weave.local."


def test_addresses_at_silent_peers_are_left_out_while_there_are_others(harness: RegistryHarness) -> None:
    harness.gossip(entry(origin=OTHER, address=2), entry(origin=THIRD, address=3), entry("db", origin=OTHER))
    harness.gossip(entry("db", origin=THIRD, container=EXTERN_OWNER, address=4))
    before = harness.registry.generation
    harness.registry.set_silent(frozenset((OTHER,)))
    assert lookup(harness.registry, "web.weave.local.") == [3]
    assert harness.registry.generation > before, "cached responses are invalidated"
    harness.registry.set_silent(frozenset((OTHER, THIRD)))
    assert lookup(harness.registry, "web.weave.local.") == [2, 3], "better than none"
    assert lookup(harness.registry, "db.weave.local.") == [4], "it is not on that host"
    harness.registry.set_silent(frozenset())
    assert lookup(harness.registry, "web.weave.local.") == [2, 3]


def test_entries_of_forgotten_peers_are_removed_and_can_return(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    foreign, third = entry("db", origin=OTHER, address=2), entry("db", origin=THIRD, address=3)
    harness.gossip(foreign, third)
    harness.take()
    generation = harness.registry.generation
    harness.registry.peers_forgotten([OTHER, US], NOW)
    assert harness.registry.entries() == [third, entry()]
    assert harness.registry.generation > generation and harness.take() == []
    assert lookup(harness.registry, "db.weave.local.") == [3]
    assert harness.gossip(foreign) == [foreign]


def test_expired_tombstones_are_swept(harness: RegistryHarness) -> None:
    for number in (1, 2):
        harness.registry.add(f"n{number}.weave.local.", f"c{number}", number, NOW)
    harness.registry.remove(container="c1", now=NOW)
    harness.registry.on_wake(NOW + REPEAT_AFTER_S)
    harness.registry.remove(container="c2", now=NOW + 100)
    harness.registry.on_wake(NOW + 100 + REPEAT_AFTER_S)
    assert harness.registry.next_wake() == NOW + TOMBSTONE_LIFE_S
    harness.registry.on_wake(NOW + TOMBSTONE_LIFE_S)
    assert [record.container_id for record in harness.registry.entries()] == ["c2"]
    harness.registry.on_wake(NOW + 2 * TOMBSTONE_LIFE_S)
    assert harness.registry.entries() == [] and harness.registry.next_wake() is None


def test_expired_tombstones_from_other_peers_are_ignored(harness: RegistryHarness) -> None:
    old = entry(origin=OTHER).tombstoned(NOW - TOMBSTONE_LIFE_S - 1)
    assert harness.gossip(old) is None and harness.registry.entries() == []
    live = entry(origin=OTHER)
    harness.gossip(live)
    assert harness.gossip(old) == [old]


def test_generation_changes_with_entries_of_other_peers(harness: RegistryHarness) -> None:
    seen = [harness.registry.generation]
    for state in (entry(origin=OTHER), entry(origin=OTHER).tombstoned(NOW)):
        harness.gossip(state)
        seen.append(harness.registry.generation)
    assert seen == sorted(set(seen))
    harness.gossip(entry(origin=OTHER))
    assert harness.registry.generation == seen[-1]


def test_complete_state_has_tombstones_and_does_not_change_later(harness: RegistryHarness) -> None:
    assert harness.registry.complete_state(NOW) is None
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    harness.registry.remove(now=NOW)
    state = harness.registry.complete_state(NOW)
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    assert entries_of(state) == [entry().tombstoned(NOW)]
