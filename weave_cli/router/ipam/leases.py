"""Ephemeral hosts: keeps this host's lease, and takes over the addresses of hosts whose leases expire.

No I/O. Each lease is a Paxos register (`LeasePeer`). This host's own lease is in one of these states:

    unconfirmed   After a start, or after adopting another ring. Requests wait for the voters.
    valid         A majority has accepted a renewal within the last half of the lease. The host allocates.
    changing      A grant is proposed, but not in the ring yet. Requests wait until it is chosen.
    lapsed        No majority has responded in time. Requests are refused until a renewal succeeds.
    closed        The voters have accepted that the host has left, or has become permanent.

A voter sees the lease of another host as:

    running       It has heard from the host within the whole lease, or cannot reach a majority itself.
    expired       The voters take turns to propose that they inherit the host's ranges.
    removed       The host owns nothing. Its record is kept for a while, in case it returns.

Invariant: a host stops allocating before its ranges are taken over, and they go to exactly one heir. It
allocates for half of its lease while its voters wait for all of it, so the clocks need not agree. Grants and
takeovers go through the same register, so neither can miss the other. Only `weave rmpeer` skips the wait.
See docs/protocol/leases.md.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Set
from dataclasses import dataclass, replace
from typing import Final, Protocol

from weave_cli.base.errors import RouterError
from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.lease_messages import MAX_ROUND, Ballot, Lease
from weave_cli.router.ipam.lease_peer import LeasePeer, Round
from weave_cli.router.ipam.lease_table import LeaseStore, Record, renewal_gap_s

log = logging.getLogger(__name__)

_TICK_S: Final = 1.0
#: A request is repeated with each tick, but not at the other times that the leases are checked.
_RESEND_S: Final = _TICK_S / 2
#: After this many renewals are missing, a reachable host is reminded of its lease.
_MISSED_RENEWALS: Final = 3
#: After the start, requests wait this long for the voters. The plugin's time limit is a little longer.
_START_S: Final = 7.0
#: After a new connection, the lease is announced with every tick for this long, while routes appear.
_ANNOUNCE_S: Final = 3.0
#: Each voter leaves this much time to those with lower names, so that proposals rarely compete.
_TURN_S: Final = 3.0
#: How long the record of a removed host is kept, and its vote counts.
_RETENTION_S: Final = 3600.0
#: A change must win over the versions that its host reaches while it is cut off and still allocates.
_VERSION_JUMP: Final = 1000
_VERSIONS_PER_S: Final = 10


class LeaseListener(Protocol):
    """Receives lease events. Its methods must not run the pump."""

    def on_removing(self, host: PeerName) -> None:
        """Handle the removal of an ephemeral host that owns nothing. It is still in `Leases.hosts`."""

    def on_lapsed(self, missing: Set[PeerName]) -> None:
        """Handle this host's failure to reach these voters in time. Called repeatedly while that lasts."""

    def on_rejoined(self) -> None:
        """Handle this host's return to the mesh: it allocates again, or has given up addresses."""

    def on_address_lost(self, owner: str, cidr: Cidr) -> None:
        """Handle an address that is in use both here and on the host that now owns it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseView:
    """A snapshot of one host's lease, for reports.

    has_majority: enough voters are reachable to remove the host or, if it is this one, to renew.
    """

    host: PeerName
    seconds: int
    remaining_s: int
    has_majority: bool


class Leases(LeasePeer):
    """Renews this host's lease, and removes ephemeral hosts whose leases have expired.

    Implements the allocator's LeaseGuard.
    """

    def __init__(
        self,
        *,
        name: PeerName,
        seconds: int,
        allocator: Allocator,
        store: LeaseStore,
        uptime: Callable[[], float],
        is_known: Callable[[PeerName], bool],
        is_reachable: Callable[[PeerName], bool],
        is_refused: Callable[[PeerName], bool],
        listener: LeaseListener,
    ) -> None:
        """Restore the leases from the store.

        seconds: this host's lease; 0 if it is permanent. is_reachable: a peer is known and responds.
        is_refused: it is running, but cannot connect.
        """
        super().__init__(name, allocator, store, uptime, is_reachable)
        self._seconds = seconds
        self._is_known = is_known
        self._is_refused = is_refused
        self._listener = listener
        self.was_ephemeral = self.is_ephemeral
        self._started_at = uptime()
        self._announce_until = self._started_at + _ANNOUNCE_S
        self._share_requested_at = float("-inf")
        self._has_lapsed = self._is_leaving = False
        self._chosen = Ballot()
        #: Space requests that wait for our next proposal.
        self._requests: dict[tuple[PeerName, Range], None] = {}
        self._wake_at: float | None = 0.0

    # LeaseGuard

    @property
    def is_ephemeral(self) -> bool:
        """Whether this host is ephemeral.

        After a launch without `--ephemeral`, it remains so until the voters have accepted the withdrawal.
        """
        record = self._table.records.get(self._us)
        return self._seconds > 0 or (record is not None and not record.is_closed)

    def may_allocate(self) -> bool:
        return not self.is_ephemeral or (self._is_valid() and not self._is_pending(self._own_lease()))

    def refusal(self) -> str | None:
        is_starting = self._uptime() < self._started_at + _START_S
        if not self.is_ephemeral or self._is_valid() or is_starting or self._allocator.ring.is_empty:
            return None
        if not (missing := self._list_missing()):
            return None
        return (
            "this ephemeral host has lost contact with the majority, which may take over its addresses:"
            f" waiting for {', '.join(sorted(map(self._allocator.name_of, missing)))}"
        )

    def request_grant(self, wanted: Range, requester: PeerName, now: float) -> bool:
        if self._is_valid():
            self._requests[requester, wanted] = None
            self.wake(now)
        return self._is_valid()

    def address_lost(self, owner: str, cidr: Cidr) -> None:
        self._listener.on_address_lost(owner, cidr)

    def ranges_lost(self) -> None:
        self._listener.on_rejoined()

    def ring_replaced(self, now: float) -> None:
        """Start like a new host: the voters and changes of all leases belong to the former ring."""
        for host, record in list(self._table.records.items()):
            if host == self._us:  # the higher ballot overrides copies that are still in transit
                self._table.accept(host, Ballot(min(record.promised.round + 1, MAX_ROUND), host), Lease())
            else:
                self._table.delete(host)
        self._rounds.clear()
        self._forced.clear()
        self._valid_until = float("-inf")
        self._started_at = self._uptime()
        self._announce_until = self._started_at + _ANNOUNCE_S
        self.wake(now)

    def leave(self, now: float) -> None:
        self._is_leaving = True
        self.wake(now)

    def remove(self, host: PeerName, now: float) -> bool:
        table = self._table
        if not table.is_ephemeral(host) or self._is_reachable(host):
            return False
        lease = table.records[host].lease
        missing = table.count_voters(lease.voters | lease.former) - self._list_reachable(lease)
        permanent = [self._allocator.name_of(voter) for voter in missing if not table.is_ephemeral(voter)]
        if permanent and not self._has_quorum(host):
            raise RouterError(
                f"{self._allocator.label(host)} is ephemeral, and unreachable hosts may have taken over its"
                f" addresses: first connect or remove {', '.join(sorted(permanent))}"
            )
        self._forced.add(host)
        self._begin(host, now)
        self.wake(now)
        return True

    # State

    @property
    def is_busy(self) -> bool:
        """Whether the voters have yet to accept `leave` or `remove`."""
        return bool(self._forced) or (self._is_leaving and self.is_ephemeral)

    def hosts(self) -> set[PeerName]:
        """The other ephemeral hosts that have not been removed."""
        records = self._table.records.items()
        return {host for host, record in records if host != self._us and _is_open(record)}

    def is_removed(self, host: PeerName) -> bool:
        return host != self._us and host in self._table.records and self._table.records[host].is_closed

    def view(self) -> list[LeaseView]:
        uptime = self._uptime()
        sees_majority = self._table.sees_majority()
        return [
            LeaseView(
                host=host,
                seconds=record.lease.seconds,
                remaining_s=record.lease.seconds
                if host == self._us
                else max(0, int(record.remaining_s(uptime))),
                has_majority=self.refusal() is None
                if host == self._us
                else sees_majority and self._has_quorum(host),
            )
            for host, record in sorted(self._table.records.items())
            if not record.is_closed and (record.lease.seconds or host == self._us)
        ]

    # Timers

    def complete_state(self, now: float) -> None:
        """Schedule announcements of this host's lease, if it has one, for a new neighbour."""
        if self.is_ephemeral:
            self._announce_until = self._uptime() + _ANNOUNCE_S
            self.wake(now)

    def periodic_state(self, neighbour: PeerName, now: float) -> None:
        return None

    def wake(self, now: float) -> None:
        self._wake_at = now

    def next_wake(self) -> float | None:
        return self._wake_at

    def on_wake(self, now: float) -> None:
        if self._wake_at is None or now < self._wake_at:
            return
        is_active = self.is_ephemeral or self._rounds or self._forced or self.hosts()
        self._wake_at = now + _TICK_S if is_active else None
        self._renew(now)
        owners = self._table.owners()
        sees_majority = self._table.sees_majority()
        for host, record in list(self._table.records.items()):
            if host != self._us:
                if not sees_majority:  # so that an outage of the whole network removes no host
                    record.heard_at = self._uptime()
                self._watch(host, record, now, is_owner=host in owners)
        self._request_share(owners)

    # Our own lease

    def _own_lease(self) -> Lease:
        record = self._table.records.get(self._us)
        return Lease() if record is None else record.lease

    def _list_missing(self) -> set[PeerName]:
        lease = self._own_lease()
        voters = self._table.count_voters(lease.voters | lease.former) - {self._us}
        return voters - self._list_reachable(lease) or voters

    def _is_valid(self) -> bool:
        return self._uptime() < self._valid_until and bool(self._own_lease().voters)

    def _renew(self, now: float) -> None:
        current = self._rounds.get(self._us)
        if current is None and not self.is_ephemeral:
            return
        self.was_ephemeral |= self.is_ephemeral
        if current is None or (current.is_chosen and self._has_news(current.lease)):
            self._begin(self._us, now)
        elif self._needs_votes(current) and self._may_resend(current):
            self._send(self._us, now)
        if (refusal := self.refusal()) is not None:
            if not self._has_lapsed:
                log.warning("address allocation is blocked: %s", refusal)
            self._has_lapsed = True
            self._listener.on_lapsed(self._list_missing())

    def _needs_votes(self, current: Round) -> bool:
        """Whether our own lease has yet to be chosen, renewed, or announced to a new neighbour."""
        uptime = self._uptime()
        renewed_at = self._valid_until - current.lease.seconds / 2
        is_renewal_due = uptime >= renewed_at + renewal_gap_s(current.lease)
        is_announcing = uptime < self._announce_until
        return not current.is_chosen or is_renewal_due or is_announcing

    def _may_resend(self, current: Round) -> bool:
        return self._uptime() - current.sent_at >= _RESEND_S

    def _has_news(self, lease: Lease) -> bool:
        return bool(self._requests) or replace(lease, change=None) != self._follow(lease, is_chosen=True)

    def _follow(self, lease: Lease, *, is_chosen: bool) -> Lease:
        """Our next lease. Voters are replaced in two steps, so that any two majorities share a voter."""
        voters = lease.voters
        former = frozenset() if is_chosen else lease.former
        if not former and (wanted := self._choose_voters(voters)) != voters:
            former = voters
            voters = wanted
        seconds = 0 if self._is_leaving else self._seconds
        return Lease(seconds=seconds, voters=voters, former=former, has_left=self._is_leaving)

    def _choose_voters(self, voters: frozenset[PeerName]) -> frozenset[PeerName]:
        """The permanent owners that can vote; without any, the ephemeral ones, including this host."""
        table = self._table
        if not (owners := table.owners()):
            return voters
        present = {owner for owner in owners - {self._us} if owner in voters or self._is_reachable(owner)}
        ephemeral = set(filter(table.is_ephemeral, present))
        permanent = (present - ephemeral) & (voters | self._permanent)
        if not (voters or permanent or ephemeral) and self._uptime() < self._announce_until:
            return voters  # new neighbours may yet offer to vote, or know a lease that this host has lost
        return frozenset(permanent or {self._us, *ephemeral})

    def _request_share(self, owners: set[PeerName]) -> None:
        """Request a share of the range if this host should vote but owns nothing.

        Only owners vote: the ring shows when one of them has left.
        """
        should_vote = self._us in self._own_lease().voters if self.is_ephemeral else bool(self.hosts())
        if (
            should_vote
            and owners
            and self._us not in owners
            and self._uptime() > self._share_requested_at + _TURN_S
        ):
            self._share_requested_at = self._uptime()
            self._allocator.request_share()

    # The leases of other hosts

    def _watch(self, host: PeerName, record: Record, now: float, *, is_owner: bool) -> None:
        """Take the next step for another host's lease: remind the host, take over, or forget it."""
        is_forced = host in self._forced
        is_alive = self._is_reachable(host) or (self._is_refused(host) and not is_forced)
        remaining_s = record.remaining_s(self._uptime())
        if is_alive:
            self._rounds.pop(host, None)
            self._forced.discard(host)
            self._remind(host, record)
        elif host in self._rounds:
            if self._may_resend(self._rounds[host]):
                self._send(host, now)
        elif is_forced:
            self._begin(host, now)
        elif remaining_s > 0:
            return
        elif is_owner:
            # Also for a host that was removed before: it may have been granted more behind a partition.
            if self._should_take_over(record, expired_s=-remaining_s):
                self._begin(host, now)
        elif _is_open(record) and not self._is_known(host):
            self._listener.on_removing(host)
            self._table.close(host)
        elif remaining_s < -_RETENTION_S:
            self._table.delete(host)

    def _remind(self, host: PeerName, record: Record) -> None:
        """Send its lease to a host that has stopped renewing: it may have lost its data."""
        uptime = self._uptime()
        last_contact = max(record.heard_at, record.busy_at)
        has_stopped_renewing = uptime > last_contact + _MISSED_RENEWALS * renewal_gap_s(record.lease)
        if record.lease.seconds and has_stopped_renewing:
            record.busy_at = uptime
            self._reject(host, host)

    def _should_take_over(self, record: Record, *, expired_s: float) -> bool:
        """Whether this host is the one to propose the takeover of an expired lease now."""
        lease = record.lease
        has_something_to_decide = lease.seconds > 0 or self._is_pending(lease)
        may_inherit = self._us in lease.voters and not self._is_leaving
        earlier_voters = sum(voter < self._us for voter in self._list_reachable(lease))
        since_last_turn_s = self._uptime() - record.busy_at - _TURN_S
        is_our_turn = min(expired_s, since_last_turn_s) >= earlier_voters * _TURN_S
        return has_something_to_decide and may_inherit and is_our_turn

    def _list_reachable(self, lease: Lease) -> set[PeerName]:
        return set(filter(self._is_reachable, lease.voters | lease.former))

    def _has_quorum(self, host: PeerName) -> bool:
        lease = self._table.records[host].lease
        return self._table.is_quorum(host, lease, self._list_reachable(lease))

    # Rounds

    def _is_decided(self, host: PeerName, current: Round, votes: set[PeerName]) -> bool:
        """Whether these votes decide the round.

        If most voters are destroyed, `weave rmpeer` needs only those that are left.
        """
        is_forced = host in self._forced and votes >= self._list_reachable(current.lease)
        return is_forced or super()._is_decided(host, current, votes)

    def _propose(self, host: PeerName, current: Round, now: float) -> Lease:
        allocator = self._allocator
        lease = replace(current.lease, change=None)
        if host == self._us:
            lease = self._follow(lease, is_chosen=current.accepted == self._chosen)
            requests = list(self._requests)
            self._requests = {}
            if self._is_leaving:
                return replace(lease, change=allocator.plan_handover(_VERSION_JUMP))
            return replace(lease, change=allocator.plan_grants(requests, _VERSION_JUMP, now))
        change = allocator.ring.plan_transfer(host, self._us, _VERSION_JUMP + _VERSIONS_PER_S * lease.seconds)
        if host in self._forced:
            return replace(lease, seconds=0, has_left=True, change=change)
        if change is None or not lease.seconds:
            return lease
        log.warning("ephemeral host %s has expired: taking over its addresses", allocator.label(host))
        return replace(lease, change=change)

    def _on_chosen(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        lease = current.lease
        is_new = not current.is_chosen
        current.is_chosen = True
        if host != self._us:
            del self._rounds[host]
            if lease.has_left:
                self._forced.discard(host)
            self.wake(now)
            return
        was_valid = self._is_valid()
        self._chosen = current.ballot
        valid_until = sent_at + lease.seconds / 2
        self._valid_until = valid_until if is_new else max(self._valid_until, valid_until)
        if not lease.seconds and (self._is_leaving or not self._seconds):
            self._seconds = 0
            del self._rounds[host]
            self._table.close(host)
        if self._has_lapsed and self.refusal() is None:
            log.info("a majority is reachable again: allocating addresses")
            self._has_lapsed = False
        has_returned = self.may_allocate() and not was_valid
        if is_new or has_returned:
            self._allocator.resume(now)
            self.wake(now)
        if has_returned:
            self._listener.on_rejoined()


def _is_open(record: Record) -> bool:
    return not record.is_closed and (record.lease.seconds > 0 or record.lease.has_left)
