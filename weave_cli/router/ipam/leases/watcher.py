"""Watches the leases of other ephemeral hosts, and takes over their addresses when they expire. No I/O.

A voter sees the lease of another host as:

    running       It has heard from the host within the whole lease, or cannot reach a majority itself.
    expired       The voters take turns to propose that they inherit the host's ranges.
    removed       The host owns nothing. Its record is kept for a while, in case it returns.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Set
from dataclasses import replace
from typing import Final

from weave_cli.base.errors import RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.interfaces import LeaseListener
from weave_cli.router.ipam.leases.messages import Lease
from weave_cli.router.ipam.leases.rounds import LeaseRounds
from weave_cli.router.ipam.leases.table import LeaseRecord, LeaseTable, renewal_gap_s

log = logging.getLogger(__name__)

#: After this many renewals are missing, a reachable host is reminded of its lease.
_MISSED_RENEWALS: Final = 3
#: Each voter leaves this much time to those with lower names, so that proposals rarely compete.
_TURN_S: Final = 3.0
#: How long the record of a removed host is kept, and its vote counts.
_RETENTION_S: Final = 3600.0
#: A change must win over the versions that its host reaches while it is cut off and still allocates.
VERSION_JUMP: Final = 1000
_VERSIONS_PER_S: Final = 10


class LeaseWatcher:
    """Decides when this host begins a round on another host's lease, and what it proposes."""

    def __init__(
        self,
        rounds: LeaseRounds,
        table: LeaseTable,
        allocator: Allocator,
        listener: LeaseListener,
        *,
        uptime: Callable[[], float],
        is_known: Callable[[PeerName], bool],
        is_reachable: Callable[[PeerName], bool],
        is_refused: Callable[[PeerName], bool],
    ) -> None:
        self._us = allocator.pool.us
        self._rounds = rounds
        self._table = table
        self._allocator = allocator
        self._uptime = uptime
        self._is_reachable = is_reachable
        self._listener = listener
        self._is_known = is_known
        self._is_refused = is_refused

    def remove(self, host: PeerName, now: float) -> bool:
        """Begin a takeover for `weave rmpeer`; False if the host is reachable or not ephemeral."""
        table = self._table
        if not table.is_ephemeral(host) or self._is_reachable(host):
            return False
        lease = table.records[host].lease
        missing = table.select_voting(lease.voters | lease.former) - table.list_reachable(lease)
        permanent = [
            self._allocator.peers.name_of(voter) for voter in missing if not table.is_ephemeral(voter)
        ]
        if permanent and not table.has_quorum(host):
            raise RouterError(
                f"{self._allocator.peers.label(host)} is ephemeral, and unreachable hosts may have taken"
                f" over its addresses: first connect or remove {', '.join(sorted(permanent))}"
            )
        self._rounds.manual_removals.add(host)
        self._rounds.begin(host, now)
        return True

    def check_all(self, owners: Set[PeerName], now: float, *, is_leaving: bool) -> None:
        """Check the other hosts' leases. A host that is leaving takes over from none of them."""
        sees_majority = self._table.sees_majority()
        for host, record in list(self._table.records.items()):
            if host != self._us:
                if not sees_majority:  # so that an outage of the whole network removes no host
                    record.heard_at = self._uptime()
                self._check(host, record, now, is_owner=host in owners, is_leaving=is_leaving)

    def _check(
        self, host: PeerName, record: LeaseRecord, now: float, *, is_owner: bool, is_leaving: bool
    ) -> None:
        """Take the next step for a lease: remind its host, take over, or forget it."""
        is_forced = host in self._rounds.manual_removals
        is_alive = self._is_reachable(host) or (self._is_refused(host) and not is_forced)
        remaining_s = record.remaining_s(self._uptime())
        if is_alive:
            self._rounds.open.pop(host, None)
            self._rounds.manual_removals.discard(host)
            self._remind(host, record)
        elif host in self._rounds.open:
            self._rounds.resend(host, now)
        elif is_forced:
            self._rounds.begin(host, now)
        elif remaining_s > 0:
            return
        elif is_owner:
            # Also for a host that was removed before: it may have been granted more behind a partition.
            if not is_leaving and self._should_take_over(record, expired_s=-remaining_s):
                self._rounds.begin(host, now)
        elif record.is_member and not self._is_known(host):
            self._listener.on_removing(host)
            self._table.close(host)
        elif remaining_s < -_RETENTION_S:
            self._table.delete(host)

    def _remind(self, host: PeerName, record: LeaseRecord) -> None:
        """Send its lease to a host that has stopped renewing: it may have lost its data."""
        uptime = self._uptime()
        last_contact = max(record.heard_at, record.busy_at)
        has_stopped_renewing = uptime > last_contact + _MISSED_RENEWALS * renewal_gap_s(record.lease)
        if record.lease.seconds and has_stopped_renewing:
            record.busy_at = uptime
            self._rounds.reject(host, host)  # a rejection carries our record of the lease

    def _should_take_over(self, record: LeaseRecord, *, expired_s: float) -> bool:
        """Whether this host is the one to propose the takeover of an expired lease now."""
        lease = record.lease
        has_something_to_decide = lease.seconds > 0 or self._table.is_pending(lease)
        may_inherit = self._us in lease.voters
        earlier_voters = sum(voter < self._us for voter in self._table.list_reachable(lease))
        since_last_turn_s = self._uptime() - record.busy_at - _TURN_S
        is_our_turn = min(expired_s, since_last_turn_s) >= earlier_voters * _TURN_S
        return has_something_to_decide and may_inherit and is_our_turn

    def end_takeover(self, host: PeerName, chosen: Lease) -> None:
        del self._rounds.open[host]
        if chosen.has_left:
            self._rounds.manual_removals.discard(host)

    def plan_takeover(self, host: PeerName, lease: Lease) -> Lease:
        """The lease that makes this host the heir of that one's ranges."""
        jump = VERSION_JUMP + _VERSIONS_PER_S * lease.seconds
        change = self._allocator.ring.plan_transfer(host, self._us, jump)
        if host in self._rounds.manual_removals:
            return replace(lease, seconds=0, has_left=True, change=change)
        if change is None or not lease.seconds:
            return lease
        log.warning(
            "ephemeral host %s has expired: taking over its addresses", self._allocator.peers.label(host)
        )
        return replace(lease, change=change)
