from __future__ import annotations

from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.unit.router.dns.registry_harness import entry_of
from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.registry.entries import NameEntry, merge_entries
from weave_cli.router.dns.registry.gossip import (
    NameGossip,
    decode_message,
    encode_message,
    hash_message,
    restamp_message,
)
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.wire.frames import MAX_MESSAGE
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import INT, STRING, UINT, SliceOf, StructOf
from weave_cli.router.wire.messages import Tag, decode_gossip

_NUMBER = st.integers(-(1 << 63), (1 << 63) - 1)
ENTRIES = st.builds(
    NameEntry,
    container_id=st.text(max_size=5),
    origin=st.integers(0, (1 << 48) - 1).map(PeerName),
    address=st.integers(0, (1 << 32) - 1),
    hostname=st.text(max_size=8),
    version=_NUMBER,
    tombstone=_NUMBER,
)


@pytest.mark.parametrize(
    "vector", load("nameserver-gossip")["vectors"], ids=lambda vector: str(vector["name"])
)
def test_messages_of_go_routers_round_trip(vector: dict[str, Any]) -> None:
    expected = [entry_of(fields) for fields in vector["decoded"]["Entries"]]
    timestamp, entries = decode_message(bytes.fromhex(vector["hex"]))
    assert (timestamp, entries) == (vector["decoded"]["Timestamp"], expected)
    # Type IDs differ between programs, so compare the decoded values.
    assert decode_message(encode_message(timestamp, reversed(entries))) == (timestamp, expected)


def test_address_of_more_than_32_bits_is_refused() -> None:
    entry = StructOf("Entry", (("Addr", UINT), ("Hostname", STRING)))
    message = StructOf("GossipData", (("Timestamp", INT), ("Entries", SliceOf(entry))))
    data = encode_stream((message, {"Timestamp": 1, "Entries": [{"Addr": 1 << 32, "Hostname": "x."}]}))
    with pytest.raises(RemoteProtocolError, match="4294967296"):
        decode_message(data)


@given(st.lists(ENTRIES, max_size=5), _NUMBER)
@settings(max_examples=60, deadline=None)
def test_messages_round_trip(entries: list[NameEntry], timestamp: int) -> None:
    unique = merge_entries(entries)
    decoded_timestamp, read = decode_message(encode_message(timestamp, unique.values()))
    assert decoded_timestamp == timestamp and {entry.identity: entry for entry in read} == unique
    order = [(entry.hostname, entry.origin, entry.container_id, entry.address) for entry in read]
    assert order == sorted(order)


@given(st.binary(max_size=80))
@settings(max_examples=200, deadline=None)
def test_garbage_raises_only_protocol_errors(data: bytes) -> None:
    try:
        decode_message(data)
    except RemoteProtocolError:
        pass


@given(st.integers(0, 400), st.integers(0, 255))
@settings(max_examples=200, deadline=None)
def test_corrupt_message_is_rejected_or_decoded(position: int, byte: int) -> None:
    whole = bytearray.fromhex(load("nameserver-gossip")["vectors"][3]["hex"])
    whole[position % len(whole)] = byte
    try:
        decode_message(bytes(whole))
    except RemoteProtocolError:
        pass


def test_gossip_is_stamped_at_send_time_but_a_relayed_broadcast_is_not() -> None:
    entry = NameEntry(container_id="c", origin=PeerName(1), address=1, hostname="a.")
    ours, relayed = NameGossip([entry]), NameGossip([entry], 500)
    assert decode_message(ours.encode(1000.9))[0] == 1000
    assert decode_message(ours.encode(1001.0))[0] == 1001
    assert decode_message(relayed.encode(1000.0))[0] == 500
    assert decode_message(relayed.merge(NameGossip([], 600)).encode(1000.0))[0] == 600
    assert decode_message(relayed.merge(ours).encode(1000.0))[0] == 1000


@given(st.lists(ENTRIES, max_size=5), st.integers(0, 1 << 40), st.integers(0, 1 << 40))
@example([], 1, 0)
def test_restamping_changes_only_the_timestamp(entries: list[NameEntry], timestamp: int, later: int) -> None:
    unique = merge_entries(entries).values()
    message = encode_message(timestamp, unique)
    restamped = restamp_message(message, later)
    assert restamped in (encode_message(later, unique), None)
    gossip = NameGossip(unique)
    assert decode_message(gossip.encode(timestamp))[0] == timestamp
    assert gossip.encode(later) == NameGossip(unique).encode(later)
    hashed = hash_message(message)
    # Gob omits a zero timestamp.
    assert timestamp == 0 or (hashed is not None and hashed.timestamp == timestamp)


def test_merge_does_not_change_its_operands() -> None:
    old = NameEntry(container_id="c", origin=PeerName(1), address=1, hostname="a.")
    new = old.tombstoned(7)
    first, second = NameGossip([old]), NameGossip([new])
    assert list(first.merge(second).entries.values()) == [new]
    assert list(first.entries.values()) == [old] and list(second.entries.values()) == [new]


def test_more_names_than_one_message_holds_are_sent_in_several() -> None:
    entries = {
        (entry := long_entry(number, "x")).identity: entry  # 13 MB of host names alone
        for number in range(1 << 16)
    }
    small, other = long_entry(0, "y"), long_entry(1, "y")
    outbox = Outbox(PeerName(1), lambda: None)
    outbox.add_gossip("nameserver", NameGossip(entries.values()))
    outbox.add_broadcast("nameserver", PeerName(2), NameGossip([small, other], timestamp=9))
    *states, last = [(tag, decode_gossip(payload)) for tag, payload in outbox.take(1_800_000_000.0)]
    assert {tag for tag, _ in states} == {Tag.GOSSIP}
    assert max(len(state.data) for _, state in states) < MAX_MESSAGE / 2
    decoded = [decode_message(state.data) for _, state in states]
    assert {timestamp for timestamp, _ in decoded} == {1_800_000_000}
    assert merge_entries(*(part for _, part in decoded)) == entries
    assert last[0] == Tag.BROADCAST
    assert decode_message(last[1].data) == (9, [small, other])


@given(st.lists(ENTRIES, max_size=20))
def test_names_that_fit_are_one_message(entries: list[NameEntry]) -> None:
    gossip = NameGossip(entries)
    assert list(gossip.split()) == [gossip]


def test_case_variants_are_not_split_across_messages() -> None:
    """Go routers would keep both and eventually crash."""
    lower = [long_entry(number, "x") for number in range(1 << 15)]
    upper = [long_entry(number, "X") for number in range(1 << 15)]
    parts = NameGossip([*lower, *upper]).split()
    assert len(parts) > 1
    assert sum(len(part.entries) for part in parts) == len(lower)


def long_entry(number: int, letter: str) -> NameEntry:
    return NameEntry(
        container_id="c", origin=PeerName(2), address=number, hostname=f"{letter * 200}{number}.weave.local."
    )
