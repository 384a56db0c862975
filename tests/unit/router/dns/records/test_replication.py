"""Replication of container records: gaps, limits, malformed messages and the snapshot."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.directory import NullChannel
from tests.fakes.records import FakeTopology, make_record
from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.records import replication
from weave_cli.router.dns.records.messages import (
    Digest,
    RecordRequest,
    Stamp,
    Update,
    decode_message,
    measure,
)
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.dns.records.snapshot import save_record_snapshot, take_record_snapshot
from weave_cli.router.dns.registry.previous_names import RECOVERY_S
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.store.database import Store

US, THEM = PeerName(1), PeerName(2)


class Host(NullChannel):
    """A replicator that has its peer's record `db` in version 1, and the unicasts that it sends."""

    def __init__(self, *, is_synced: bool = True) -> None:
        self.sent: list[Update | Digest | RecordRequest | None] = []
        self.records = RecordReplicator(US, FakeTopology({US: 1, THEM: 2}))
        self.records.channel = self
        self.records.on_wake(0)
        if is_synced:
            self.receive(Update(Stamp(2, 1), 0, {"db": make_record("db")}))
        self.sent.clear()

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        self.sent.append(decode_message(data))
        return True

    def receive(self, update: Update) -> None:
        self.records.on_broadcast(THEM, update.encode(0), 0)

    def list_ids(self) -> list[str]:
        return sorted(stored.record.id for stored in self.records.table)


@pytest.mark.parametrize("by_digest", [False, True])
def test_missed_change_is_requested_a_limited_number_of_times(by_digest: bool) -> None:
    host = Host()
    if by_digest:
        host.records.on_gossip(Digest({THEM: Stamp(2, 3)}).encode(0), 0)
    else:
        host.receive(Update(Stamp(2, 3), 2, {"db": None}))
    while (wake := host.records.next_wake()) is not None:
        host.records.on_wake(wake)
    assert host.sent == [RecordRequest(Stamp(2, 1))] * 5 and host.list_ids() == ["db"]


def test_late_updates_and_those_of_another_run_are_ignored() -> None:
    host = Host()
    host.receive(Update(Stamp(2, 2), 1, {"db": None}))
    for stamp in (Stamp(2, 1), Stamp(7, 9)):
        host.receive(Update(stamp, 0, {"db": make_record("db")}))
    assert host.list_ids() == []


def test_restarted_router_does_not_withdraw_its_stored_services() -> None:
    host = Host()
    services = frozenset({ComposeService("shop", "db", ("id-shop",))})
    host.records.table.put_services(US, services)
    host.records.on_unicast(THEM, RecordRequest(Stamp(1, 0)).encode(), 0)
    assert host.sent == [Update(Stamp(1, 0), 0, {}, services)]


def test_local_endpoints_and_interfaces_are_neither_sent_nor_accepted() -> None:
    host, record = Host(), make_record("web")
    assert host.records.table.find_interface("db") == ()
    host.records.put(record._replace(endpoints=(record.endpoints[0]._replace(is_local=True),)), 0)
    snapshot = host.records._get_snapshot()
    assert snapshot.changes == {"web": record._replace(endpoints=())}


def test_size_limits_refuse_own_records_and_ignore_those_of_others(monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host()
    with pytest.raises(UsageError, match="larger than 64 KiB"):
        host.records.put(make_record("web", "10.32.0.1", *["x" * 255] * 255), 0)
    monkeypatch.setattr(replication, "MAX_HOST_BYTES", measure(make_record("ab")))
    for _ in range(2):
        host.records.put(make_record("ab"), 0)
    with pytest.raises(UsageError, match="would exceed"):
        host.records.put(make_record("cd"), 0)
    host.receive(Update(Stamp(2, 2), 1, {"ef": make_record("ef")}))
    assert host.list_ids() == ["ab", "db"]


@pytest.mark.parametrize(
    "data",
    [
        *(b"", b"[]", b"[" * 100_000, b'{"have":[1]}', b'{"have":[1,-1]}', b'{"digest":[[1,2,"3"]]}'),
        *(b'{"stamp":[2,1],"since":2}', b'{"stamp":[2,1],"since":0,"removed":[[]]}'),
        b'{"stamp":[2,1],"since":0,"put":[{"ContainerID":"a","Endpoints":[{"Addresses":["x"]}]}]}',
    ],
    ids=lambda data: repr(data[:30]),
)
def test_malformed_message_ends_the_connection(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        Host().records.on_broadcast(THEM, data, 0)


def test_snapshot_is_served_after_a_restart_until_confirmed_or_expired(tmp_path: Path) -> None:
    before, after, store = Host(), Host(is_synced=False), Store(tmp_path / "weave.db")
    for name in ("kept", "lost"):
        before.records.put(make_record(name), 0)
    save_record_snapshot(store, before.records.export(), 0)
    store.commit()
    after.records.restore(take_record_snapshot(store, 1), 1)
    store.commit()
    assert after.list_ids() == ["db", "kept", "lost"] and after.records.table.find_interface("kept")
    assert after.records.list_own() == [] and take_record_snapshot(store, 1) == []
    after.receive(Update(Stamp(2, 2), 0, {}))
    assert after.list_ids() == ["kept", "lost"], "db stopped while this router was down"
    after.records.put(make_record("kept"), 2)
    after.records.on_wake(1 + RECOVERY_S)
    assert after.list_ids() == ["kept"]
    save_record_snapshot(store, before.records.export(), 0)
    store.commit()
    assert take_record_snapshot(store, 3600) == []
    store.close()


@pytest.mark.parametrize(("peers", "requests"), [(1, 3), (80, 80)])
def test_requests_to_many_hosts_are_repeated_later(peers: int, requests: int) -> None:
    host = Host()
    host.records = RecordReplicator(US, FakeTopology({PeerName(name): name for name in range(1, peers + 2)}))
    host.records.channel = host
    for step in range(12):
        host.records.on_wake(step / 8)
    assert len(host.sent) == requests


def test_records_of_departed_hosts_are_kept_up_to_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replication, "MAX_HOST_BYTES", measure(make_record("ab")))
    topology = FakeTopology({US: 1})
    records = RecordReplicator(US, topology)
    records.channel = NullChannel()
    for number, name in enumerate(("ab", "cd"), 2):
        peer, now = PeerName(number), number * 100
        topology.uids[peer] = number
        records.on_broadcast(peer, Update(Stamp(number, 1), 0, {name: make_record(name)}).encode(0), now)
        del topology.uids[peer]
        topology.uids[PeerName(number + 10)] = 1  # the fake counts only changes that last
        records.on_wake(now)
        records.on_wake(now + RECOVERY_S)
        assert [stored.record.id for stored in records.list_former()] == [name]
        assert not list(records.table)
