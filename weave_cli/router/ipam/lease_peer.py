"""The gossip channel `leases`: one Paxos register per ephemeral host (docs/protocol/leases.md).

No I/O. This module runs the rounds, as proposer and as voter; `Leases` decides when, and what to propose.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.lease_messages import (
    MAX_ROUND,
    Ballot,
    Kind,
    Lease,
    Message,
    Requests,
    decode_message,
    encode_message,
)
from weave_cli.router.ipam.lease_table import LeaseStore, LeaseTable
from weave_cli.router.mesh.gossip import Gossiper

log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class Round:
    """One ballot of ours. Its request is repeated until it is chosen, and then as the lease's renewal."""

    ballot: Ballot
    lease: Lease
    """The round's lease: while preparing, the latest one that a voter has accepted; then our proposal."""
    accepted: Ballot
    """The ballot of the latest lease that a voter has accepted."""
    is_prepared: bool = False
    is_chosen: bool = False
    sent_at: float = 0.0
    votes: dict[PeerName, float] = field(default_factory=dict)
    """When we sent the latest request that each host agreed to."""


class LeasePeer(Gossiper, ABC):
    """Proposes and votes on the leases of ephemeral hosts.

    `uptime` is a clock that is never set and includes time in suspend.
    """

    def __init__(
        self,
        us: PeerName,
        allocator: Allocator,
        store: LeaseStore,
        uptime: Callable[[], float],
        is_reachable: Callable[[PeerName], bool],
    ) -> None:
        self._us = us
        self._allocator = allocator
        self._uptime = uptime
        self._is_reachable = is_reachable
        self._table = LeaseTable(us, store, uptime, lambda: allocator.ring, is_reachable)
        self._rounds: dict[PeerName, Round] = {}
        #: The uptime until which our own lease lets us allocate.
        self._valid_until = float("-inf")
        #: Hosts that `weave rmpeer` is removing: voters do not wait for their leases to expire.
        self._forced: set[PeerName] = set()
        #: Hosts that have offered to vote on our lease.
        self._permanent: set[PeerName] = set()

    @property
    @abstractmethod
    def is_ephemeral(self) -> bool: ...

    @abstractmethod
    def _propose(self, host: PeerName, current: Round, now: float) -> Lease:
        """The lease that follows `current.lease`, whose change is in our ring."""

    @abstractmethod
    def _on_chosen(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        """Act on a lease that a quorum has accepted, in requests sent at uptime `sent_at` or later."""

    @abstractmethod
    def wake(self, now: float) -> None:
        """Schedule a check of the leases for pending work."""

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Requests:
        request = decode_message(data)
        if request.kind not in (Kind.PREPARE, Kind.ACCEPT):
            raise RemoteProtocolError("lease response sent as a broadcast")
        if request.host != self._us:  # otherwise the voters' next responses show what became of it
            self._vote(source, request, now)
        return Requests({request.host: data})

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        response = decode_message(data)
        host = response.host
        current = self._rounds.get(response.host)
        if response.kind is Kind.REJECT:
            self._on_rejected(response, now)
            return
        if current is None or response.ballot != current.ballot:
            return
        if response.kind is not (Kind.ACCEPTED if current.is_prepared else Kind.PROMISE):
            return
        if response.ring is not None:
            self._allocator.merge(response.ring, now)
        if not current.is_prepared and response.accepted > current.accepted:
            current.accepted = response.accepted
            current.lease = response.lease
        if response.offers_vote and source not in self._permanent:
            self._permanent.add(source)
            self.wake(now)
        sent_at = min(response.stamp_ms / 1000, self._uptime())
        current.votes[source] = max(sent_at, current.votes.get(source, sent_at))
        self._count(host, current, sent_at, now)

    # Voter

    def _vote(self, source: PeerName, request: Message, now: float) -> None:
        host = request.host
        table = self._table
        if request.ring is not None:
            self._allocator.merge(request.ring, now)
        record = table.open(host, request.lease)
        record.busy_at = self._uptime()
        if source == host:
            record.heard_at = record.busy_at
        voters = request.lease.voters | request.lease.former | record.lease.voters
        is_voter = self._us in voters
        has_expired = record.remaining_s(self._uptime()) <= 0
        may_prepare = source == host or request.is_forced or has_expired
        if request.kind is Kind.ACCEPT:
            if request.ballot != record.accepted or record.is_closed:
                self.wake(now)
            is_granted = table.accept(host, request.ballot, request.lease)
            response = Message(
                kind=Kind.ACCEPTED, host=host, ballot=request.ballot, offers_vote=not self.is_ephemeral
            )
        elif is_voter and may_prepare:
            is_granted = table.promise(host, request.ballot)
            # A host that continues from its own proposal already has all changes to its ranges.
            is_informed = source == host == record.accepted.proposer and request.accepted == record.accepted
            response = replace(
                record.to_message(Kind.PROMISE, host), ring=None if is_informed else self._allocator.ring
            )
        else:
            return
        if not is_granted:
            self._reject(source, host)
        elif is_voter or response.offers_vote:
            self.channel.unicast(source, encode_message(replace(response, stamp_ms=request.stamp_ms)))

    def _reject(self, destination: PeerName, host: PeerName) -> None:
        self.channel.unicast(
            destination, encode_message(self._table.records[host].to_message(Kind.REJECT, host))
        )

    # Proposer

    def _begin(self, host: PeerName, now: float) -> None:
        record = self._table.open(host, Lease())
        ballot = Ballot(min(record.promised.round + 1, MAX_ROUND), self._us)
        self._table.promise(host, ballot)
        self._rounds[host] = Round(ballot=ballot, lease=record.lease, accepted=record.accepted)
        self._send(host, now)

    def _send(self, host: PeerName, now: float) -> None:
        """Broadcast the round's request, so that hosts without a vote know the lease as well."""
        current = self._rounds[host]
        if self._table.records[host].promised > current.ballot:
            del self._rounds[host]
            return
        current.sent_at = current.votes[self._us] = int(1000 * self._uptime()) / 1000
        request = Message(
            kind=Kind.ACCEPT if current.is_prepared else Kind.PREPARE,
            host=host,
            ballot=current.ballot,
            lease=current.lease,
            accepted=current.accepted,
            stamp_ms=round(1000 * current.sent_at),
            # It has the changes of earlier leases, which this one replaces.
            ring=self._allocator.ring if current.is_prepared and not current.is_chosen else None,
            is_forced=host in self._forced,
        )
        self.channel.broadcast(Requests({host: encode_message(request)}))
        self._count(host, current, current.sent_at, now)

    def _count(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        votes = {voter for voter, time in current.votes.items() if time >= sent_at}
        if not self._is_decided(host, current, votes):
            return
        if current.is_prepared:
            if current.lease.change is not None and self._is_pending(current.lease):
                try:
                    self._allocator.apply_change(current.lease.change, now)
                except RemoteProtocolError as error:
                    log.warning("invalid change in the lease of %s: %s", self._allocator.label(host), error)
                    del self._rounds[host]
                    return
            self._on_chosen(host, current, sent_at, now)
            return
        # A change that is missing from the ring may have been chosen, so it is proposed again.
        if not self._is_pending(current.lease):
            current.lease = self._propose(host, current, now)
        current.is_prepared = True
        current.votes = {}
        self._table.accept(host, current.ballot, current.lease)
        self._send(host, now)

    def _is_decided(self, host: PeerName, current: Round, votes: set[PeerName]) -> bool:
        return self._table.is_quorum(host, current.lease, votes)

    def _is_pending(self, lease: Lease) -> bool:
        return lease.change is not None and self._allocator.ring.lacks(lease.change)

    def _on_rejected(self, response: Message, now: float) -> None:
        """Learn a higher ballot. Voters also send this to a host that has stopped renewing its lease."""
        host = response.host
        current = self._rounds.get(response.host)
        if (current.ballot >= response.ballot) if current else host != self._us:
            return
        record = self._table.open(host, Lease())
        record.busy_at = self._uptime()
        if is_newer := response.accepted > record.accepted:
            self._table.accept(host, response.accepted, response.lease)
        self._table.promise(host, response.ballot)
        self._rounds.pop(host, None)
        if host == self._us:
            if is_newer:
                self._valid_until = float("-inf")  # our renewals were for a lease that is not the latest
            self._begin(host, now)
            self.wake(now)
