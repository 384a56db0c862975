"""What this host has promised and accepted for each ephemeral host, and which groups form a majority.

No I/O. Changes are queued in the store, which the router commits before it sends any response.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.router.ipam.leases.messages import Ballot, Kind, Lease, Message, decode_message, encode_message
from weave_cli.router.ipam.ring import Ring

_MAX_RECORDS: Final = 10_000
_MAX_RENEWAL_GAP_S: Final = 30.0


class LeaseStore(Protocol):
    """Queues changes, like the allocator's Journal."""

    def load_leases(self) -> Iterable[bytes]: ...
    def save_lease(self, host: PeerName, data: bytes | None) -> None:
        """Save a host's lease record, or delete it if `data` is None."""


def renewal_gap_s(lease: Lease) -> float:
    return min(lease.seconds / 10, _MAX_RENEWAL_GAP_S)


@dataclass(slots=True, kw_only=True)
class LeaseRecord:
    """This host's vote on one lease. The times are uptimes, and start again when the router does."""

    heard_at: float
    """When the lease's own host last sent a request."""
    busy_at: float = float("-inf")
    """When any host last sent a request about this lease."""
    promised: Ballot = field(default_factory=Ballot)
    accepted: Ballot = field(default_factory=Ballot)
    lease: Lease
    is_closed: bool = False
    """Whether the lease has ended: its host was removed or, if it is this host, has become permanent."""

    @property
    def is_member(self) -> bool:
        """Whether the host is ephemeral or has left, and was not removed yet."""
        return not self.is_closed and (self.lease.seconds > 0 or self.lease.has_left)

    def remaining_s(self, uptime: float) -> float:
        """The time until the lease expires. The host may have been reachable until its next renewal."""
        return self.heard_at + renewal_gap_s(self.lease) + self.lease.seconds - uptime

    def to_message(self, kind: Kind, host: PeerName) -> Message:
        return Message(kind=kind, host=host, ballot=self.promised, accepted=self.accepted, lease=self.lease)


class LeaseTable:
    """The acceptor's side of Paxos, for all leases."""

    def __init__(
        self,
        us: PeerName,
        store: LeaseStore,
        uptime: Callable[[], float],
        read_ring: Callable[[], Ring],
        is_reachable: Callable[[PeerName], bool],
    ) -> None:
        self._us = us
        self._store = store
        self._uptime = uptime
        self._read_ring = read_ring
        self._is_reachable = is_reachable
        self.records = {
            saved.host: LeaseRecord(
                heard_at=uptime(),
                promised=saved.ballot,
                accepted=saved.accepted,
                lease=saved.lease,
                is_closed=saved.is_closed,
            )
            for saved in map(decode_message, store.load_leases())
        }

    def open(self, host: PeerName, lease: Lease) -> LeaseRecord:
        """The host's record. A new one starts with this lease, which any accepted one overrides."""
        if host not in self.records:
            if len(self.records) >= _MAX_RECORDS and host != self._us:
                raise RemoteProtocolError("too many ephemeral hosts")
            self.records[host] = LeaseRecord(heard_at=self._uptime(), lease=lease)
        return self.records[host]

    def promise(self, host: PeerName, ballot: Ballot) -> bool:
        """Promise to accept no lower ballot; False if a higher one was promised."""
        record = self.records[host]
        if ballot > record.promised:
            record.promised = ballot
            self._save(host)
        return ballot == record.promised

    def accept(self, host: PeerName, ballot: Ballot, lease: Lease) -> bool:
        """Accept a lease; False if a higher ballot was promised. A renewal changes nothing on disk."""
        record = self.records[host]
        if ballot < record.promised:
            return False
        if ballot != record.accepted or (record.is_closed and lease.seconds):
            record.promised = ballot
            record.accepted = ballot
            record.lease = lease
            record.is_closed &= not lease.seconds
            self._save(host)
        return True

    def close(self, host: PeerName) -> None:
        self.records[host].is_closed = True
        self._save(host)

    def delete(self, host: PeerName) -> None:
        del self.records[host]
        self._store.save_lease(host, None)

    def is_ephemeral(self, host: PeerName) -> bool:
        return host in self.records and self.records[host].lease.seconds > 0

    def is_pending(self, lease: Lease) -> bool:
        """Whether the lease has a change that is not in the ring yet."""
        return lease.change is not None and self._read_ring().lacks(lease.change)

    def owners(self) -> set[PeerName]:
        return {entry.peer for entry in self._read_ring().entries} - {UNKNOWN_PEER}

    def select_voting(self, voters: Set[PeerName]) -> set[PeerName]:
        """Return the voters that still count, without those that were reset or removed with `weave rmpeer`.

        One that was removed automatically still counts: it may be running, and voting, behind a partition.
        """
        owners = self.owners()
        return {
            voter
            for voter in voters
            if not owners or voter in owners or self._is_reachable(voter) or self.is_ephemeral(voter)
        }

    def is_quorum(self, host: PeerName, lease: Lease, votes: Set[PeerName]) -> bool:
        """Whether these votes are enough to decide on a host's lease.

        The host itself needs half of the voters, and any other proposer needs more than half, so their
        quorums always overlap.
        """
        margin = 0 if host == self._us else 1
        groups = (self.select_voting(lease.voters), *filter(None, [self.select_voting(lease.former)]))
        return all(2 * len(group & votes) >= len(group) + margin for group in groups)

    def list_reachable(self, lease: Lease) -> set[PeerName]:
        return set(filter(self._is_reachable, lease.voters | lease.former))

    def has_quorum(self, host: PeerName) -> bool:
        """Whether enough voters are reachable to decide on a host's lease."""
        lease = self.records[host].lease
        return self.is_quorum(host, lease, self.list_reachable(lease))

    def sees_majority(self) -> bool:
        """Whether most permanent owners are reachable, including those that cannot vote, such as Go routers.

        If all owners are ephemeral, they all count.
        """
        owners = self.owners()
        counted = {owner for owner in owners if not self.is_ephemeral(owner)} or owners
        return not counted or 2 * sum(map(self._is_reachable, counted)) > len(counted)

    def _save(self, host: PeerName) -> None:
        record = self.records[host]
        message = replace(record.to_message(Kind.PROMISE, host), is_closed=record.is_closed)
        self._store.save_lease(host, encode_message(message))
