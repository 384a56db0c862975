"""Keeps the lease of this host, if it is ephemeral, and tells the allocator when it may allocate. No I/O.

Each lease is a Paxos register, whose rounds rounds.py runs. voters.py chooses the voters, and
watcher.py takes over from other hosts whose leases expire.

Invariant: a host stops allocating before its ranges are taken over, and they go to exactly one heir. It
allocates for half of its lease while its voters wait for all of it, so the clocks need not agree. Grants and
takeovers go through the same register, so neither can miss the other. Only `weave rmpeer` skips the wait.
See docs/protocol/leases.md.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.interfaces import LeaseListener
from weave_cli.router.ipam.leases.messages import MAX_ROUND, Ballot, Lease
from weave_cli.router.ipam.leases.rounds import TICK_S, LeaseRounds, Round
from weave_cli.router.ipam.leases.table import LeaseStore, LeaseTable, renewal_gap_s
from weave_cli.router.ipam.leases.voters import VoterChoice
from weave_cli.router.ipam.leases.watcher import VERSION_JUMP, LeaseWatcher
from weave_cli.router.mesh.gossip import Gossiper, Latest

log = logging.getLogger(__name__)

#: After the start, requests wait this long for the voters. The plugin's time limit is a little longer.
_START_S: Final = 7.0
#: After a new connection, the lease is announced with every tick for this long, while routes appear.
_ANNOUNCE_S: Final = 3.0
#: Minimum time between two requests for a share of the range.
_SHARE_GAP_S: Final = 3.0


class _State(Enum):
    """The states of this host's own lease."""

    NONE = auto()  # the host is permanent, or the voters have accepted that it has left
    UNCONFIRMED = auto()  # after a start, or after adopting another ring: requests wait for the voters
    VALID = auto()  # a majority has accepted a renewal within the last half of the lease
    CHANGING = auto()  # a grant is proposed, but not in the ring yet: requests wait until it is chosen
    LAPSED = auto()  # no majority has responded in time: requests are refused until a renewal succeeds


@dataclass(frozen=True, slots=True)
class LeaseView:
    """A snapshot of one host's lease, for reports."""

    host: PeerName
    seconds: int
    remaining_s: int
    #: Whether enough voters are reachable to remove the host or, if it is this one, to renew.
    has_majority: bool


class Leases(Gossiper):
    """Renews this host's lease, and runs the timer for all leases. Implements the allocator's LeaseGuard."""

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
        is_refused: it is running, but cannot connect. uptime: the steady clock, from which `now` comes too.
        """
        self._us = name
        self._allocator = allocator
        self._uptime = uptime
        self._table = LeaseTable(name, store, uptime, lambda: allocator.ring, is_reachable)
        self._rounds = LeaseRounds(self, allocator, self._table, uptime)
        self._is_leaving = False
        self._seconds = seconds
        self._voters = VoterChoice(name, self._table, is_reachable)
        self._watcher = LeaseWatcher(
            self._rounds,
            self._table,
            allocator,
            listener,
            uptime=uptime,
            is_known=is_known,
            is_reachable=is_reachable,
            is_refused=is_refused,
        )
        self.listener = listener
        self.was_ephemeral = self.is_ephemeral
        self._started_at = uptime()
        self._announce_until = self._started_at + _ANNOUNCE_S
        self._share_requested_at = float("-inf")
        self._has_logged_lapse = False
        #: The uptime until which the latest renewal lets this host allocate.
        self._valid_until = float("-inf")
        #: The latest ballot with which this run of the router has seen its own lease chosen.
        self._chosen_ballot = Ballot()
        #: Space requests that wait for our next proposal.
        self._space_requests: dict[tuple[PeerName, Range], None] = {}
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
        return self._read_state() in (_State.NONE, _State.VALID)

    def refusal(self) -> str | None:
        if self._read_state() is not _State.LAPSED:
            return None
        awaited = map(self._allocator.peers.name_of, self._voters.list_awaited(self._own_lease()))
        return (
            "this ephemeral host has lost contact with the majority, which may take over its addresses:"
            f" waiting for {', '.join(sorted(awaited))}"
        )

    def request_grant(self, wanted: Range, requester: PeerName, now: float) -> bool:
        if not self._is_renewed():
            return False
        self._space_requests[requester, wanted] = None
        self.wake(now)
        return True

    def ring_replaced(self, now: float) -> None:
        """Start like a new host: the voters and changes of all leases belong to the former ring."""
        for host, record in list(self._table.records.items()):
            if host == self._us:  # the higher ballot overrides copies that are still in transit
                self._table.accept(host, Ballot(min(record.promised.round + 1, MAX_ROUND), host), Lease())
            else:
                self._table.delete(host)
        self._rounds.open.clear()
        self._rounds.manual_removals.clear()
        self.void_renewals()
        self._started_at = self._uptime()
        self._announce_until = self._started_at + _ANNOUNCE_S
        self.wake(now)

    def leave(self, now: float) -> None:
        self._is_leaving = True
        self.wake(now)

    def remove(self, host: PeerName, now: float) -> bool:
        if is_started := self._watcher.remove(host, now):
            self.wake(now)
        return is_started

    # State

    @property
    def is_busy(self) -> bool:
        """Whether the voters have yet to accept `leave` or `remove`."""
        return bool(self._rounds.manual_removals) or (self._is_leaving and self.is_ephemeral)

    def hosts(self) -> set[PeerName]:
        """The other ephemeral hosts that have not been removed."""
        records = self._table.records.items()
        return {host for host, record in records if host != self._us and record.is_member}

    def is_removed(self, host: PeerName) -> bool:
        return host != self._us and host in self._table.records and self._table.records[host].is_closed

    def view(self) -> list[LeaseView]:
        sees_majority = self._table.sees_majority()
        views = []
        for host, record in sorted(self._table.records.items()):
            seconds = record.lease.seconds
            if record.is_closed or not (seconds or host == self._us):
                continue
            if host == self._us:
                remaining_s = seconds
                has_majority = self._read_state() is not _State.LAPSED
            else:
                remaining_s = max(0, int(record.remaining_s(self._uptime())))
                has_majority = sees_majority and self._table.has_quorum(host)
            views.append(LeaseView(host, seconds, remaining_s, has_majority))
        return views

    # The channel

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Latest:
        return self._rounds.on_request(source, data, now)

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        self._rounds.on_response(source, data, now)

    def complete_state(self, now: float) -> None:
        """A new neighbour needs our state. There is none to return: it learns the lease from renewals."""
        if self.is_ephemeral:
            self._announce_until = self._uptime() + _ANNOUNCE_S
            self.wake(now)

    def periodic_state(self, neighbour: PeerName, now: float) -> None:
        return None

    # Timers

    def wake(self, now: float) -> None:
        self._wake_at = now

    def next_wake(self) -> float | None:
        return self._wake_at

    def on_wake(self, now: float) -> None:
        if self._wake_at is None or now < self._wake_at:
            return
        is_active = self.is_ephemeral or self._rounds.open or self._rounds.manual_removals or self.hosts()
        self._wake_at = now + TICK_S if is_active else None
        self._renew(now)
        owners = self._table.owners()
        self._watcher.check_all(owners, now, is_leaving=self._is_leaving)
        self._request_share(owners)

    # Renewals

    def _own_lease(self) -> Lease:
        record = self._table.records.get(self._us)
        return Lease() if record is None else record.lease

    def _read_state(self) -> _State:
        if not self.is_ephemeral:
            return _State.NONE
        lease = self._own_lease()
        if self._is_renewed():
            return _State.CHANGING if self._table.is_pending(lease) else _State.VALID
        is_starting = self._uptime() < self._started_at + _START_S or self._allocator.ring.is_empty
        if is_starting or not self._voters.list_awaited(lease):  # a takeover needs another voter
            return _State.UNCONFIRMED
        return _State.LAPSED

    def _is_renewed(self) -> bool:
        return self._uptime() < self._valid_until and bool(self._own_lease().voters)

    def _renew(self, now: float) -> None:
        current = self._rounds.open.get(self._us)
        if current is None and not self.is_ephemeral:
            return
        self.was_ephemeral |= self.is_ephemeral
        if current is None or (current.is_chosen and self._needs_new_lease(current.lease)):
            self._rounds.begin(self._us, now)
        elif self._needs_votes(current):
            self._rounds.resend(self._us, now)
        if self._read_state() is _State.LAPSED:
            if not self._has_logged_lapse:
                log.warning("address allocation is blocked: %s", self.refusal())
            self._has_logged_lapse = True
            self.listener.on_lapsed(self._voters.list_awaited(self._own_lease()))

    def _needs_votes(self, current: Round) -> bool:
        """Whether our own lease has yet to be chosen, renewed, or announced to a new neighbour."""
        uptime = self._uptime()
        renewed_at = self._valid_until - current.lease.seconds / 2
        is_renewal_due = uptime >= renewed_at + renewal_gap_s(current.lease)
        is_announcing = uptime < self._announce_until
        return not current.is_chosen or is_renewal_due or is_announcing

    def _needs_new_lease(self, chosen: Lease) -> bool:
        is_outdated = replace(chosen, change=None) != self._plan_next_lease(chosen, is_known_chosen=True)
        return is_outdated or bool(self._space_requests)

    def _plan_next_lease(self, lease: Lease, *, is_known_chosen: bool) -> Lease:
        is_announcing = self._uptime() < self._announce_until
        planned = self._voters.plan(lease, is_known_chosen=is_known_chosen, expects_offers=is_announcing)
        return replace(planned, seconds=0 if self._is_leaving else self._seconds, has_left=self._is_leaving)

    def _request_share(self, owners: set[PeerName]) -> None:
        """Request a share of the range if this host should vote but owns nothing.

        Only owners vote: the ring shows when one of them has left.
        """
        should_vote = self._us in self._own_lease().voters if self.is_ephemeral else bool(self.hosts())
        is_due = self._uptime() > self._share_requested_at + _SHARE_GAP_S
        if should_vote and is_due and owners and self._us not in owners:
            self._share_requested_at = self._uptime()
            self._allocator.request_share()

    # RoundOwner

    def propose(self, host: PeerName, current: Round, now: float) -> Lease:
        lease = replace(current.lease, change=None)
        if host != self._us:
            return self._watcher.plan_takeover(host, lease)
        lease = self._plan_next_lease(lease, is_known_chosen=current.accepted == self._chosen_ballot)
        requests = list(self._space_requests)
        self._space_requests = {}
        if self._is_leaving:
            return replace(lease, change=self._allocator.departures.plan_handover(VERSION_JUMP))
        return replace(lease, change=self._allocator.plan_grants(requests, VERSION_JUMP, now))

    def on_vote_offered(self, voter: PeerName, now: float) -> None:
        if voter not in self._voters.offers:
            self._voters.offers.add(voter)
            self.wake(now)

    def void_renewals(self) -> None:
        self._valid_until = float("-inf")

    def on_chosen(self, host: PeerName, current: Round, sent_at: float, now: float) -> None:
        if host == self._us:
            self._on_renewed(current, sent_at, now)
        else:
            self._watcher.end_takeover(host, current.lease)
            self.wake(now)

    def _on_renewed(self, current: Round, sent_at: float, now: float) -> None:
        """A quorum has accepted our own lease, for the first time in this round or once more."""
        is_new_lease = not current.is_chosen
        was_renewed = self._is_renewed()
        current.is_chosen = True
        self._chosen_ballot = current.ballot
        if is_new_lease:  # it may be shorter than the previous one
            self.void_renewals()
        self._valid_until = max(self._valid_until, sent_at + current.lease.seconds / 2)
        if not current.lease.seconds and (self._is_leaving or not self._seconds):
            self._close_own_lease()
        if self._has_logged_lapse and self._read_state() is not _State.LAPSED:
            log.info("a majority is reachable again: allocating addresses")
            self._has_logged_lapse = False
        has_returned = self.may_allocate() and not was_renewed
        if is_new_lease or has_returned:
            self._allocator.resume(now)
            self.wake(now)
        if has_returned:
            self.listener.on_rejoined()

    def _close_own_lease(self) -> None:
        """The voters have accepted that this host has left, or has become permanent."""
        self._seconds = 0
        del self._rounds.open[self._us]
        self._table.close(self._us)
