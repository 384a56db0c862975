"""The gossip channel `leases`: one Paxos register per ephemeral host (docs/protocol/leases.md).

No I/O. This module runs the rounds, as proposer and as voter; own_lease.py and watcher.py decide
when, and what to propose.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.leases.messages import (
    MAX_ROUND,
    Ballot,
    Kind,
    Lease,
    Message,
    decode_message,
    encode_message,
)
from weave_cli.router.ipam.leases.table import LeaseTable
from weave_cli.router.mesh.gossip import Channel, Latest

log = logging.getLogger(__name__)

TICK_S: Final = 1.0
#: A request is repeated with each tick, but not at the other times that the leases are checked.
_RESEND_S: Final = TICK_S / 2


@dataclass(slots=True, kw_only=True)
class Round:
    """One ballot of ours. Its request is repeated until it is chosen, and then as the lease's renewal."""

    ballot: Ballot
    #: The round's lease: while preparing, the latest one that a voter has accepted; then our proposal.
    lease: Lease
    #: The ballot of the latest lease that a voter has accepted.
    accepted: Ballot
    is_prepared: bool = False
    is_chosen: bool = False
    sent_at: float = 0.0
    #: When we sent the latest request that each host agreed to.
    votes: dict[PeerName, float] = field(default_factory=dict)


class RoundOwner(Protocol):
    """What the rounds need from own_lease.py."""

    channel: Channel

    @property
    def is_ephemeral(self) -> bool: ...

    def propose(self, host: PeerName, current: Round, now: float) -> Lease:
        """Return the lease that follows `current.lease`, whose change is in our ring."""

    def on_chosen(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        """Act on a lease that a quorum has accepted, in requests sent at uptime `sent_at` or later."""

    def on_vote_offered(self, voter: PeerName, now: float) -> None: ...

    def void_renewals(self) -> None:
        """Stop allocating until our own lease is renewed again."""

    def wake(self, now: float) -> None:
        """Schedule a check of the leases for pending work."""


class LeaseRounds:
    """Proposes and votes on the leases of ephemeral hosts.

    `uptime` is a clock that is never set and includes time in suspend.
    """

    def __init__(
        self, owner: RoundOwner, allocator: Allocator, table: LeaseTable, uptime: Callable[[], float]
    ) -> None:
        self._owner = owner
        self._us = allocator.pool.us
        self._allocator = allocator
        self._table = table
        self._uptime = uptime
        #: Our open rounds, by the host whose lease they write.
        self.open: dict[PeerName, Round] = {}
        #: Hosts that `weave rmpeer` is removing: voters do not wait for their leases to expire.
        self.manual_removals: set[PeerName] = set()

    # Received messages

    def on_request(self, source: PeerName, data: bytes, now: float) -> Latest:
        request = decode_message(data)
        if request.kind not in (Kind.PREPARE, Kind.ACCEPT):
            raise RemoteProtocolError("lease response sent as a broadcast")
        if request.host != self._us:  # otherwise the voters' next responses show what became of it
            self._vote(source, request, now)
        return Latest({request.host: data})

    def on_response(self, source: PeerName, data: bytes, now: float) -> None:
        response = decode_message(data)
        host = response.host
        current = self.open.get(host)
        if response.kind is Kind.REJECT:
            self._on_rejected(response, now)
            return
        if current is None or response.ballot != current.ballot:
            return
        if response.kind is not (Kind.ACCEPTED if current.is_prepared else Kind.PROMISE):
            return
        if response.ring is not None:
            self._allocator.exchange.merge(response.ring, now)
        if not current.is_prepared and response.accepted > current.accepted:
            current.accepted = response.accepted
            current.lease = response.lease
        if response.offers_vote:
            self._owner.on_vote_offered(source, now)
        sent_at = min(response.stamp_ms / 1000, self._uptime())
        current.votes[source] = max(sent_at, current.votes.get(source, sent_at))
        self._count(host, current, sent_at, now)

    # Voter

    def _vote(self, source: PeerName, request: Message, now: float) -> None:
        host = request.host
        table = self._table
        if request.ring is not None:
            self._allocator.exchange.merge(request.ring, now)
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
                self._owner.wake(now)
            is_granted = table.accept(host, request.ballot, request.lease)
            response = Message(
                kind=Kind.ACCEPTED, host=host, ballot=request.ballot, offers_vote=not self._owner.is_ephemeral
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
            self.reject(source, host)
        elif is_voter or response.offers_vote:
            self._owner.channel.unicast(source, encode_message(replace(response, stamp_ms=request.stamp_ms)))

    def reject(self, destination: PeerName, host: PeerName) -> None:
        self._owner.channel.unicast(
            destination, encode_message(self._table.records[host].to_message(Kind.REJECT, host))
        )

    # Proposer

    def begin(self, host: PeerName, now: float) -> None:
        record = self._table.open(host, Lease())
        ballot = Ballot(min(record.promised.round + 1, MAX_ROUND), self._us)
        self._table.promise(host, ballot)
        self.open[host] = Round(ballot=ballot, lease=record.lease, accepted=record.accepted)
        self._send(host, now)

    def _send(self, host: PeerName, now: float) -> None:
        """Broadcast the round's request, so that hosts without a vote know the lease as well."""
        current = self.open[host]
        if self._table.records[host].promised > current.ballot:
            del self.open[host]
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
            is_forced=host in self.manual_removals,
        )
        self._owner.channel.broadcast(Latest({host: encode_message(request)}))
        self._count(host, current, current.sent_at, now)

    def resend(self, host: PeerName, now: float) -> None:
        if self._uptime() - self.open[host].sent_at >= _RESEND_S:
            self._send(host, now)

    def _count(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        votes = {voter for voter, time in current.votes.items() if time >= sent_at}
        # If most voters are destroyed, `weave rmpeer` needs only those that are left.
        is_forced = host in self.manual_removals and votes >= self._table.list_reachable(current.lease)
        if not is_forced and not self._table.is_quorum(host, current.lease, votes):
            return
        if current.is_prepared:
            if current.lease.change is not None and self._table.is_pending(current.lease):
                try:
                    self._allocator.exchange.merge(current.lease.change, now)
                    self._allocator.sender.broadcast_state()
                except RemoteProtocolError as error:
                    log.warning(
                        "invalid change in the lease of %s: %s", self._allocator.peers.label(host), error
                    )
                    del self.open[host]
                    return
            self._owner.on_chosen(host, current, sent_at, now)
            return
        # A change that is missing from the ring may have been chosen, so it is proposed again.
        if not self._table.is_pending(current.lease):
            current.lease = self._owner.propose(host, current, now)
        current.is_prepared = True
        current.votes = {}
        self._table.accept(host, current.ballot, current.lease)
        self._send(host, now)

    def _on_rejected(self, response: Message, now: float) -> None:
        """Learn a higher ballot. Voters also send this to a host that has stopped renewing its lease."""
        host = response.host
        current = self.open.get(host)
        if (current.ballot >= response.ballot) if current else host != self._us:
            return
        record = self._table.open(host, Lease())
        record.busy_at = self._uptime()
        if is_newer := response.accepted > record.accepted:
            self._table.accept(host, response.accepted, response.lease)
        self._table.promise(host, response.ballot)
        self.open.pop(host, None)
        if host == self._us:
            if is_newer:
                self._owner.void_renewals()  # our renewals were for a lease that is not the latest
            self.begin(host, now)
            self._owner.wake(now)
