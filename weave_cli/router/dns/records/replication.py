"""Replicates container records (docs/protocol/names.md#container-records). No I/O.

Each host broadcasts numbered changes of its own records. A host that has missed one asks the origin for all
of them. As records never come from a third party, no tombstones are needed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import islice
from typing import Final, NamedTuple, Protocol

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.dns.records.messages import (
    MAX_HOST_BYTES,
    MAX_RECORD_BYTES,
    Digest,
    RecordRequest,
    Stamp,
    Update,
    decode_message,
    measure,
    shared_part,
    shared_services,
)
from weave_cli.router.dns.records.table import RecordTable, StoredRecord
from weave_cli.router.dns.registry.previous_names import RECOVERY_S
from weave_cli.router.dns.registry.registry import REPEAT_AFTER_S
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import ContainerRecord, shorten_id

_log = logging.getLogger(__name__)

#: About 100,000 ordinary containers. Further records of other hosts are ignored.
MAX_MESH_BYTES: Final = 48 << 20

#: Minimum interval between two passes over the topology, and between two batches of requests.
_STEP_S: Final = 0.1
_REQUESTS_PER_STEP: Final = 16
#: Pauses between requests to one host. Go routers never respond, so the list ends.
_RETRY_DELAYS_S: Final = (0.3, 0.7, 2.0, 5.0)


class Topology(Protocol):
    """The routers in the mesh; implemented by MeshNode."""

    @property
    def uid_changes(self) -> int: ...
    def uid_of(self, name: PeerName) -> int: ...
    def map_uids(self) -> Mapping[PeerName, int]: ...


class FormerRecords(NamedTuple):
    """The records of one host from an earlier time; `uid` is that of its router then."""

    origin: PeerName
    uid: int
    records: list[ContainerRecord]


class _Expiry(NamedTuple):
    at: float
    uid: int


class _PendingRequest(NamedTuple):
    at: float
    attempts: int = 0


class RecordReplicator(Gossiper):
    """Keeps `table` in sync with the mesh."""

    def __init__(self, name: PeerName, topology: Topology) -> None:
        self.table = RecordTable()
        self._us = name
        self._topology = topology
        self._stamp = Stamp(topology.uid_of(name), 0)
        self._snapshot: Update | None = None
        #: Not the stored list, which other hosts may have missed in the previous run.
        self._announced_services = frozenset[ComposeService]()
        #: The state of each other host's records in the table.
        self._stamps: dict[PeerName, Stamp] = {}
        self._uids: Mapping[PeerName, int] = {}
        self._seen_changes = -1
        self._requests: dict[PeerName, _PendingRequest] = {}
        #: When each host's former records are dropped.
        self._expiries: dict[PeerName, _Expiry] = {}
        #: The last records of hosts that have left the mesh, oldest first. They are reported, never served.
        self._departed: dict[PeerName, list[StoredRecord]] = {}
        #: The last list of stopped containers from each host's running router, including this one.
        self._stopped: dict[PeerName, frozenset[str]] = {}
        self._step_at = 0.0
        self._repeat_at: float | None = None

    # This host's records

    def put(self, record: ContainerRecord, now: float) -> None:
        """Add or replace a record. Raises UsageError if that would exceed a size limit."""
        stored = StoredRecord(self._us, record, measure(record))
        old = self.find_own(record.id)
        if stored.size > MAX_RECORD_BYTES:
            raise UsageError(f"the container record is larger than {MAX_RECORD_BYTES >> 10} KiB")
        if self.table.size_of(self._us) + _growth(old, stored) > MAX_HOST_BYTES:
            raise UsageError(f"this host's container records would exceed {MAX_HOST_BYTES >> 20} MiB")
        self.table.put(stored)
        if old is None or old.is_former or shared_part(old.record) != shared_part(record):
            self._announce(record.id, shared_part(record), now)

    def remove(self, container: str, now: float) -> None:
        if container in self.table.records_of(self._us):
            self.table.remove(self._us, container)
            self._announce(container, None, now)

    def put_services(self, services: frozenset[ComposeService], now: float) -> None:
        previous = self._list_shared_services()
        self.table.put_services(self._us, services)
        shared = self._list_shared_services()
        if shared != previous or shared != self._announced_services:
            self._announced_services = shared
            # Only a snapshot carries the services. A bare stamp makes each host request one.
            self._advance(now)
            self.channel.broadcast(self._make_confirmation())

    def put_connected(self, containers: frozenset[str], now: float) -> None:
        """State the short IDs of this host's containers on weave's networks, including stopped ones."""
        stopped = containers - self._list_running()
        if stopped != self._list_stopped():
            self._put_stopped(self._us, stopped)
            since = self._stamp.version
            self._advance(now)
            self.channel.broadcast(Update(self._stamp, since, {}, stopped=stopped))

    def _list_running(self) -> set[str]:
        return {shorten_id(record.id) for record in self.list_own()}

    def _list_stopped(self) -> frozenset[str] | None:
        """The last list with the changes since then; None until the plugin has put one."""
        if (listed := self._stopped.get(self._us)) is None:
            return None
        return listed.union(self.table.stopped.list_kept(self._us)) - self._list_running()

    def _put_stopped(self, origin: PeerName, stopped: frozenset[str]) -> None:
        self._stopped[origin] = stopped
        self.table.stopped.keep_only(origin, stopped)

    def _list_shared_services(self) -> frozenset[ComposeService]:
        return shared_services(self.table.services.by_host.get(self._us, ()))

    def find_own(self, container: str) -> StoredRecord | None:
        return self.table.records_of(self._us).get(container)

    def list_own(self, *, with_former: bool = False) -> list[ContainerRecord]:
        own = self.table.records_of(self._us).values()
        return [stored.record for stored in own if with_former or not stored.is_former]

    def _announce(self, container: str, record: ContainerRecord | None, now: float) -> None:
        since = self._stamp.version
        self._advance(now)
        self.channel.broadcast(Update(self._stamp, since, {container: record}))

    def _advance(self, now: float) -> None:
        self._stamp = Stamp(self._stamp.uid, self._stamp.version + 1)
        self._snapshot = None
        # A broadcast can get lost while routes change. The repeated stamp reveals that.
        if self._repeat_at is None:
            self._repeat_at = now + REPEAT_AFTER_S

    # Router restarts

    def export(self) -> list[FormerRecords]:
        """All records, for the next run; this host's come first."""
        uids = {
            self._us: self._stamp.uid,
            **{origin: expiry.uid for origin, expiry in self._expiries.items()},
            **{origin: stamp.uid for origin, stamp in self._stamps.items()},
        }
        return [
            FormerRecords(origin, uid, [stored.record for stored in self.table.records_of(origin).values()])
            for origin, uid in uids.items()
        ]

    def restore(self, hosts: Iterable[FormerRecords], now: float) -> None:
        """Serve these records until they are confirmed or removed, at most for RECOVERY_S."""
        for origin, uid, records in hosts:
            for record in records:
                self.table.put(StoredRecord(origin, record, is_former=True))
            self._expiries[origin] = _Expiry(now + RECOVERY_S, uid)

    def _retire(self, origin: PeerName, now: float) -> None:
        """Handle a host that left or restarted. Its containers may still be running."""
        stamp = self._stamps.pop(origin)
        self._stopped.pop(origin, None)
        records = [stored.record for stored in self.table.records_of(origin).values()]
        self.restore([FormerRecords(origin, stamp.uid, records)], now)

    def release_removed_hosts(self, list_owners: Callable[[], Collection[PeerName]]) -> None:
        """Release the names of absent hosts that own no addresses, as after `weave reset` or `weave rmpeer`.

        list_owners: returns the owners of addresses; none while the ring is unknown.
        """
        absent = {origin for origin in self.table.stopped.hosts if not self._topology.uid_of(origin)}
        if absent and (owners := list_owners()):
            for origin in absent.difference(owners):
                self.table.stopped.keep_only(origin, frozenset())

    def list_former(self) -> list[StoredRecord]:
        """The records that their hosts have not confirmed since they left or restarted."""
        departed = (stored for records in self._departed.values() for stored in records)
        former = (*departed, *(stored for stored in self.table if stored.is_former))
        return list({(stored.origin, stored.record.id): stored for stored in former}.values())

    def _remember_departed(self, origin: PeerName) -> None:
        if records := list(self.table.records_of(origin).values()):
            self._departed[origin] = records
        while sum(stored.size for kept in self._departed.values() for stored in kept) > MAX_HOST_BYTES:
            del self._departed[next(iter(self._departed))]

    # Methods of Gossiper

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Update | None:
        message = decode_message(data)
        if not isinstance(message, Update):
            return None
        self._apply(source, message, now)
        return message

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        message = decode_message(data)
        if isinstance(message, Update):
            self._apply(source, message, now)
        elif isinstance(message, RecordRequest):
            # A confirmation of version 0 would look like a snapshot without services.
            is_current = message.have == self._stamp and self._stamp.version > 0
            response = self._make_confirmation() if is_current else self._get_snapshot()
            self.channel.unicast(source, response.encode(now))

    def on_gossip(self, data: bytes, now: float) -> None:
        message = decode_message(data)
        if isinstance(message, Digest):
            for origin, stamp in message.stamps.items():
                if self._is_current(origin, stamp) and self._find_version(origin, stamp.uid) < stamp.version:
                    self._requests.setdefault(origin, _PendingRequest(now))

    def complete_state(self, now: float) -> Digest | None:
        stamps = {**self._stamps, self._us: self._stamp}
        used = {origin: stamp for origin, stamp in stamps.items() if stamp.version}
        return Digest(used) if used else None

    def _make_confirmation(self) -> Update:
        return Update(self._stamp, self._stamp.version, {})

    def _get_snapshot(self) -> Update:
        if self._snapshot is None:
            records = {record.id: shared_part(record) for record in self.list_own()}
            services = self._list_shared_services()
            self._snapshot = Update(self._stamp, 0, records, services, self._list_stopped())
        return self._snapshot

    def _is_current(self, origin: PeerName, stamp: Stamp) -> bool:
        """Whether the stamp is from the running router of another host.

        If it is ahead of our topology, the records are requested when the topology has caught up.
        """
        return origin != self._us and stamp.uid != 0 and stamp.uid == self._topology.uid_of(origin)

    def _find_version(self, origin: PeerName, uid: int) -> int:
        stamp = self._stamps.get(origin)
        return stamp.version if stamp is not None and stamp.uid == uid else 0

    def _apply(self, origin: PeerName, update: Update, now: float) -> None:
        if not self._is_current(origin, update.stamp):
            return
        if origin in self._stamps and self._stamps[origin].uid != update.stamp.uid:
            self._retire(origin, now)
        version = self._find_version(origin, update.stamp.uid)
        if update.since > version:
            self._requests.setdefault(origin, _PendingRequest(now))
        elif update.stamp.version >= version:
            if update.since == 0:
                self._remove_absent(origin, update)
            self._store(origin, update.changes)
            if update.services is not None:
                self.table.put_services(origin, update.services)
            if update.stopped is not None:
                self._put_stopped(origin, update.stopped)
            self._stamps[origin] = update.stamp
            # A late update does not end a request: it may be for a later version.
            if update.since == 0 or update.since == update.stamp.version:
                self._requests.pop(origin, None)

    def _remove_absent(self, origin: PeerName, snapshot: Update) -> None:
        """Keep former records if their router has restarted, as its plugin may not have put them yet."""
        expiry = self._expiries.get(origin)
        has_restarted = expiry is not None and expiry.uid != snapshot.stamp.uid
        for container, stored in list(self.table.records_of(origin).items()):
            if container not in snapshot.changes and not (stored.is_former and has_restarted):
                self.table.remove(origin, container)

    def _store(self, origin: PeerName, changes: Mapping[str, ContainerRecord | None]) -> None:
        # Removals first, because they may free the space that the additions need.
        for container in [container for container, record in changes.items() if record is None]:
            self.table.remove(origin, container)
        ignored = 0
        for record in filter(None, changes.values()):
            stored = StoredRecord(origin, record, measure(record))
            growth = _growth(self.table.records_of(origin).get(record.id), stored)
            if growth > min(MAX_HOST_BYTES - self.table.size_of(origin), MAX_MESH_BYTES - self.table.size):
                self.table.remove(origin, record.id)
                ignored += 1
            else:
                self.table.put(stored)
        if ignored:
            _log.warning("ignored %d container records of %s: size limit", ignored, format_peer_name(origin))

    # Time

    def next_wake(self) -> float | None:
        """When to call on_wake; None if nothing is due. Ask again after each change of the topology."""
        times = [expiry.at for expiry in self._expiries.values()]
        if self._topology.uid_changes != self._seen_changes:
            times.append(self._step_at)
        elif self._requests:
            times.append(max(self._step_at, min(request.at for request in self._requests.values())))
        if self._repeat_at is not None:
            times.append(self._repeat_at)
        if (release_at := self.table.stopped.next_wake()) is not None:
            times.append(release_at)
        return min(times, default=None)

    def on_wake(self, now: float) -> None:
        if now >= self._step_at:
            has_changed = self._topology.uid_changes != self._seen_changes
            if has_changed:
                self._follow_topology(now)
            if self._send_requests(now) or has_changed:
                self._step_at = now + _STEP_S
        if self._repeat_at is not None and now >= self._repeat_at:
            self._repeat_at = None
            self.channel.broadcast(self._make_confirmation())
        for origin in [origin for origin, expiry in self._expiries.items() if now >= expiry.at]:
            del self._expiries[origin]
            self._remove_former(origin)
        if self.table.stopped.on_wake(now):
            self.table.generation += 1

    def _remove_former(self, origin: PeerName) -> None:
        stopped = self._stopped.get(origin)
        for container, stored in list(self.table.records_of(origin).items()):
            if stored.is_former:
                self.table.remove(origin, container)
                if stopped is not None and shorten_id(container) not in stopped:
                    self.table.stopped.release(origin, container)  # it was removed while its router was down

    def _follow_topology(self, now: float) -> None:
        """Retire the records of routers that are gone, and request those of new ones."""
        self._seen_changes = self._topology.uid_changes
        previous = self._uids
        self._uids = self._topology.map_uids()
        for origin, stamp in list(self._stamps.items()):
            if origin not in self._uids:
                self._remember_departed(origin)
            if self._uids.get(origin) != stamp.uid:
                self._retire(origin, now)
        self._departed = {origin: r for origin, r in self._departed.items() if origin not in self._uids}
        self._requests = {origin: r for origin, r in self._requests.items() if origin in self._uids}
        for origin, uid in self._uids.items():
            if origin != self._us and previous.get(origin) != uid:
                self._requests[origin] = _PendingRequest(now)

    def _send_requests(self, now: float) -> bool:
        """Send a batch of the due requests; False if there are none."""
        due = list(islice((item for item in self._requests.items() if item[1].at <= now), _REQUESTS_PER_STEP))
        # Many requests probably go through one relay, which early retries would slow down further.
        stretch = 1 + len(self._requests) // _REQUESTS_PER_STEP
        for origin, (_, attempts) in due:
            self.channel.unicast(origin, RecordRequest(self._stamps.get(origin, Stamp(0, 0))).encode())
            # Reinserted at the end, so that hosts that never respond do not delay the others.
            del self._requests[origin]
            if attempts < len(_RETRY_DELAYS_S):
                delay_s = stretch * _RETRY_DELAYS_S[attempts]
                self._requests[origin] = _PendingRequest(now + delay_s, attempts + 1)
        return bool(due)


def _growth(old: StoredRecord | None, new: StoredRecord) -> int:
    return new.size - (0 if old is None else old.size)
