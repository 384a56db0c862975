"""Leases on disk, on the wire and in reports. Their behaviour is in tests/sim/test_ephemeral_hosts.py."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.fakes.mesh_reports import absent_host_report
from tests.fakes.router_disk import JournalStore
from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.leases.messages import Ballot, Kind, Lease, Message, decode_message, encode_message
from weave_cli.router.ipam.leases.table import LeaseTable
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router.options import parse_options

US, HOST, VOTER = map(PeerName, (1, 2, 3))
RING = Ring(Range(256, 512), [Entry(token=256, peer=VOTER, version=1000)])
LEASE = Lease(seconds=600, voters=frozenset({US, VOTER}), former=frozenset({US}), change=RING)
MESSAGE = Message(kind=Kind.ACCEPT, host=HOST, ballot=Ballot(7, HOST), lease=LEASE, stamp_ms=5, ring=RING)


def open_table(store: JournalStore) -> LeaseTable:
    return LeaseTable(US, store.journal, lambda: 0.0, lambda: RING, lambda _: True)


def test_votes_survive_a_restart_and_renewals_write_nothing(tmp_path: Path) -> None:
    store = JournalStore(tmp_path / "weave.db")
    table = open_table(store)
    for host in (HOST, VOTER):
        table.open(host, Lease())
        assert table.accept(host, Ballot(7, host), LEASE)
    table.delete(VOTER)
    store.commit()
    changes = store.query("SELECT total_changes()")
    assert table.accept(HOST, Ballot(7, HOST), LEASE)
    store.commit()
    assert store.query("SELECT total_changes()") == changes
    assert table.promise(HOST, Ballot(8, VOTER))
    store.close()

    store = JournalStore(tmp_path / "weave.db")
    restored = open_table(store)
    assert restored.records == table.records
    assert not restored.accept(HOST, Ballot(8, HOST), LEASE)
    store.close()


def test_a_message_is_decoded_as_it_was_encoded() -> None:
    assert decode_message(encode_message(MESSAGE)) == MESSAGE


@pytest.mark.parametrize(
    "message",
    [
        replace(MESSAGE, lease=Lease(seconds=1)),
        replace(MESSAGE, ballot=Ballot(1 << 62, HOST)),
        replace(MESSAGE, host=PeerName(1 << 48)),
        replace(MESSAGE, lease=Lease(change=Ring(RING.whole, [Entry(token=5, peer=US)]))),
    ],
)
def test_invalid_messages_are_refused(message: Message) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_message(encode_message(message))


def test_the_option_is_a_duration_and_needs_a_range() -> None:
    assert [parse_options(arguments).lease_s for arguments in ([], ["--ephemeral=1m30s"])] == [0, 90]
    for arguments in (["--ephemeral=9s"], ["--ephemeral=soon"], ["--ephemeral=1m", "--ipalloc-range="]):
        with pytest.raises(UsageError):
            parse_options(arguments)


@pytest.mark.parametrize(
    ("has_majority", "text"), [(True, "is removed in 4 min"), (False, "is not removed until a majority")]
)
def test_status_and_doctor_announce_the_removal_instead_of_rmpeer(has_majority: bool, text: str) -> None:
    report = absent_host_report()
    name = report["Router"]["UnreachablePeers"][0]["Name"]
    report["IPAM"]["Leases"] = [
        {"Name": name, "Seconds": 600, "RemainingSeconds": 250, "HasMajority": has_majority}
    ]
    assert text in str(list_hosts(report)[0].fix)
    assert text in str([*check_allocator(report, list_hosts(report))][-1].fix)


@pytest.mark.parametrize(
    ("kind", "field"),
    [
        (Kind.PREPARE, "is_forced"),
        (Kind.ACCEPT, "is_forced"),
        (Kind.ACCEPTED, "offers_vote"),
        (Kind.PROMISE, "is_closed"),
    ],
)
@pytest.mark.parametrize("is_set", [False, True])
def test_the_flag_has_one_meaning_in_each_kind_of_message(kind: Kind, field: str, is_set: bool) -> None:
    message = replace(MESSAGE, kind=kind, **{field: is_set})
    assert decode_message(encode_message(message)) == message
