"""The allocator's side of the gossip channel `IPallocation`: election, ring updates and space requests.

No I/O: the router passes in the time and commits the journal before it sends any message. The messages are
described in docs/protocol/addresses.md.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, Protocol

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.address_pool import AddressPool, Journal, RingChange, SavedState
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.fixed_addresses import RepeatedRequests
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    decode_range,
    decode_reserves,
    decode_state,
    encode_range,
    encode_state,
)
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.operations import Operations
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory

log = logging.getLogger(__name__)

#: Interval between retries of pending operations.
RETRY_INTERVAL_S: Final = 5.0


class LeaseGuard(Protocol):
    """The allocator's view of leases.py. While a host is ephemeral, voters decide who gets its addresses."""

    was_ephemeral: bool
    """Whether this host has been ephemeral since the router started. If so, it rejoins by itself."""

    @property
    def is_ephemeral(self) -> bool: ...
    @property
    def is_busy(self) -> bool: ...
    def may_allocate(self) -> bool: ...
    def refusal(self) -> str | None: ...
    def request_grant(self, wanted: Range, requester: PeerName, now: float) -> bool:
        """Queue a space request; False if the voters are out of reach."""

    def leave(self, now: float) -> None: ...
    def remove(self, host: PeerName, now: float) -> bool:
        """Begin a takeover; False if the host is not ephemeral. Raises RouterError."""

    def is_removed(self, host: PeerName) -> bool: ...
    def wake(self, now: float) -> None: ...
    def ranges_lost(self) -> None: ...
    def ring_replaced(self, now: float) -> None: ...
    def address_lost(self, owner: str, cidr: Cidr) -> None: ...


class MergeGuard(Protocol):
    """The allocator's view of merging.py. During a vote, addresses are neither allocated nor granted."""

    @property
    def is_voting(self) -> bool: ...
    @property
    def is_leader_away(self) -> bool: ...
    def abort(self, now: float) -> None: ...
    def on_rival_ring(self, ring: Ring, sender: PeerName | None, now: float) -> None: ...


class ReserveKeeper(Protocol):
    """The allocator's view of reserves.py, which shares its channel and its timer."""

    def networks_changed(self, now: float) -> None: ...
    def expect_share(self, donor: PeerName) -> None: ...
    def on_request(self, requester: PeerName, demands: Mapping[Cidr, Demand], now: float) -> None: ...
    def on_denied(self, donor: PeerName, part: Range) -> None: ...
    def on_ring_update(self, donor: PeerName) -> None: ...
    def wake(self, now: float) -> None: ...
    def next_wake(self) -> float | None: ...
    def on_wake(self, now: float) -> None: ...


class RingPeer(Gossiper):
    """Holds the allocator's state and handles messages and timers. `Allocator` adds the local requests."""

    def __init__(
        self,
        *,
        name: PeerName,
        uid: int,
        nickname: str,
        whole: Range,
        default_subnet: Cidr,
        setup: IpamInit,
        journal: Journal,
        saved: SavedState,
        directory: PeerDirectory,
        rng: random.Random,
        refusal: Callable[[], str | None],
        list_targets: Callable[[], Sequence[str]],
        count_hosts: Callable[[Sequence[str]], int],
        count_voters: Callable[[], int],
        to_unix: ToUnix = same_time,
    ) -> None:
        """Restore the allocator's state, or divide the range if seeds are given.

        uid: identifies this run. saved: from an earlier run under the same name. refusal: why this host
        must currently stay out of the mesh, or None. The next three determine the quorum: see `Election`.
        """
        self._refusal = refusal
        self._to_unix = to_unix
        self._us = name
        self.default_subnet = default_subnet
        self._directory = directory
        self._nicknames = Nicknames(name, nickname)
        self._election = Election(NodeId(name, uid), setup, list_targets, count_hosts, count_voters)
        self._pool = AddressPool(name, whole, journal, saved)
        self._operations = Operations(name, self._pool, self, rng)
        self._requests_for_fixed = RepeatedRequests()
        self._rng = rng
        self._has_left = False
        self._has_handed_over = False
        self.has_lost_data = False
        # These three need the allocator, so the subsystem assigns them after constructing it.
        self.lease: LeaseGuard | None = None
        self.merging: MergeGuard | None = None
        self.reserves: ReserveKeeper | None = None
        self.silent: frozenset[PeerName] = frozenset()
        """The peers that are in the mesh, but do not respond."""
        #: After a loss of data, addresses that seem free may be claimed by their containers until then.
        self._recovery_ends_at = float("-inf")
        #: The last state sent and its encoding, cached because a broadcast encodes once per neighbour.
        self._encoded: tuple[State, bytes] | None = None
        self._retry_at: float | None = None
        self._peer_deadline: float | None = None
        if setup.seeds and not self._pool.has_ring:
            self._pool.divide(setup.seeds)

    def blocked_reason(self) -> str | None:
        """Why allocation is blocked on this host; None if it is not."""
        takeover = self._pool.takeover
        if (refusal := self._refusal()) is not None or takeover is None:
            return refusal or (self.lease.refusal() if self.lease else None)
        owner = self._nicknames.identify(takeover.owner)
        return f"{owner} has taken over addresses of this host: run 'weave rejoin' here"

    @property
    def ring(self) -> Ring:
        return self._pool.ring

    @property
    def is_electing(self) -> bool:
        return self._election.is_running

    @property
    def is_merging(self) -> bool:
        return self.merging is not None and self.merging.is_voting

    @property
    def is_ephemeral(self) -> bool:
        return self.lease is not None and self.lease.is_ephemeral

    def is_reachable(self, peer: PeerName) -> bool:
        return self._directory.is_known(peer) and peer not in self.silent

    def may_allocate(self) -> bool:
        """False while requests must wait for a vote on a merge, or on this host's lease."""
        return not self.is_merging and (self.lease is None or self.lease.may_allocate())

    def on_address_lost(self, owner: str, cidr: Cidr) -> None:
        """Handle another peer's denial of the claim for an address that is in use here."""
        if self.lease and self.lease.was_ephemeral:
            self.lease.address_lost(owner, cidr)

    def wait_for_peer(self, deadline: float) -> None:
        """Neither divide the range nor allocate before a peer has sent its state, or until the deadline.

        For a router that lost data: other peers may own addresses that it considers its own.
        """
        self._peer_deadline = deadline
        self._recovery_ends_at = deadline
        self._operations.is_paused = self.has_lost_data = True

    def learn_nicknames(self, nicknames: Mapping[PeerName, str]) -> None:
        """Add missing nicknames: after a restart, or of peers that left before they sent their state."""
        self._nicknames.learn({**nicknames, **self._nicknames.as_dict()})

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        """Drop the nicknames of peers that left the mesh and own nothing."""
        # An outdated ring may lack the peer that has taken over our addresses.
        takeover = self._pool.takeover
        new_owners = [takeover.owner] if takeover else []
        self._nicknames.forget(names, keep=[*self._pool.ring.owners(), *new_owners])

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        if not data:
            raise RemoteProtocolError("empty IPAM message")
        match data[0]:
            case UnicastKind.SPACE_REQUEST:
                self._donate(decode_range(data[1:]), decode_reserves(data[1:]), source, now)
            case UnicastKind.RING_UPDATE:
                self._handle_state(decode_state(data[1:]), source, now)
                self._on_ring_update(source, now)
            case UnicastKind.SPACE_DENIED:
                part = decode_range(data[1:])
                self._operations.on_denied(part, source)
                if self.reserves:
                    self.reserves.on_denied(source, part)
            case kind:
                raise RemoteProtocolError(f"IPAM message of unknown kind {kind}")

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> CurrentState:
        self._handle_state(decode_state(data), source, now)
        return CurrentState(self.encode_state)

    def on_gossip(self, data: bytes, now: float) -> None:
        self._handle_state(decode_state(data), None, now)

    def complete_state(self, now: float) -> CurrentState:
        return CurrentState(self.encode_state)

    def encode_state(self, now: float) -> bytes:
        """Encode the ring, or else the election's claims. Observers send neither, which requests a ring."""
        ring = self._pool.ring
        claims = self._election.claims_to_send() if ring.is_empty else None
        state = State(
            now=int(self._to_unix(now)),
            sender=self._us,
            nicknames=self._nicknames.as_dict(),
            paxos=None if claims is None else dict(claims),
            ring=None if ring.is_empty else Ring(ring.whole, ring.entries, ring.seeds),
        )
        if self._encoded is None or self._encoded[0] != state:
            self._encoded = (state, encode_state(state))
        return self._encoded[1]

    def next_wake(self) -> float | None:
        wakes = (self._retry_at, self._peer_deadline, self.reserves.next_wake() if self.reserves else None)
        return min((wake for wake in wakes if wake is not None), default=None)

    def on_wake(self, now: float) -> None:
        """Retry pending operations, and propose again while there is no ring."""
        if self._peer_deadline is not None and now >= self._peer_deadline:
            log.warning("no other host has connected: allocating addresses from this host's records")
            self._end_wait_for_peer(now)
        if self.reserves:
            self.reserves.on_wake(now)
        if self._retry_at is None or now < self._retry_at:
            return
        self._retry_at = None
        needs_ring = self._has_pending_work and not self._pool.has_ring and not self._operations.is_paused
        if needs_ring and self._election.should_propose_again(self._rng):
            self.propose(now)
        self._refuse_pending_if_blocked()
        self._operations.tick(now)
        self._schedule_retry(now)

    def begin_election(self, now: float) -> None:
        """Start an election, or request a ring if this peer is an observer. No-op if already started."""
        if not self._election.is_running and not self._operations.is_paused:
            self.propose(now)

    def propose(self, now: float) -> None:
        """Start the election, or another round of it."""
        self._election.propose()
        self._broadcast()
        self._finish_election(now)
        self._schedule_retry(now)

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        """Send a space request; False if the owner cannot be reached."""
        return self._unicast(owner, UnicastKind.SPACE_REQUEST, encode_range(wanted))

    def label(self, peer: PeerName | None) -> str:
        return self._nicknames.label(peer)

    def name_of(self, peer: PeerName) -> str:
        return self._nicknames.of(peer) or format_peer_name(peer)

    def _refuse_pending_if_blocked(self) -> None:
        if (reason := self.blocked_reason()) is not None:
            self._operations.refuse_allocations(reason)

    def _handle_state(self, state: State, sender: PeerName | None, now: float) -> None:
        """Apply the ring or the election state in a peer's state message.

        See docs/protocol/addresses.md#reactions-to-a-state-message.
        """
        self._nicknames.learn(state.nicknames)
        if state.ring is not None:
            self.merge(state.ring, now, state.sender)
        elif self._pool.has_ring:
            if sender is not None and sender != self._us:
                self._unicast(sender, UnicastKind.RING_UPDATE, self.encode_state(now))
        elif state.paxos is not None:
            if self._election.follow(state.paxos):
                self._vote(now)
            self._finish_election(now)
        elif sender is not None and self._election.is_voter:
            self.begin_election(now)
        if self._operations.is_paused:
            self._end_wait_for_peer(now)

    def _on_ring_update(self, source: PeerName, now: float) -> None:
        self._operations.on_ring_update(source, now)
        if self._has_handed_over and self.ring.owned_by(self._us):
            self._hand_over()  # a grant has crossed our handover
        if self.reserves:
            self.reserves.on_ring_update(source)

    def _hand_over(self) -> None:
        if self._pool.has_ring and self.blocked_reason() is None and not self.is_merging:
            heir = self._nicknames.choose_heir(self._pool.ring.owners(), self._directory.is_known)
            self._pool.hand_over(heir)
            self._has_handed_over = True
            if heir is not None:
                self._broadcast()

    def _end_wait_for_peer(self, now: float) -> None:
        self._peer_deadline = None
        self._operations.is_paused = False
        self._refuse_pending_if_blocked()
        self._operations.retry(now)

    def merge(self, ring: Ring, now: float, sender: PeerName | None = None) -> None:
        """Merge a received ring. Raises RemoteProtocolError."""
        if self.merging and self.ring.is_rival(ring):
            self.merging.on_rival_ring(ring, sender, now)
            return
        was_allocating = self.blocked_reason() is None
        try:
            change = self._pool.merge(ring)
        except RemoteProtocolError:
            if not (self.lease and self.lease.was_ephemeral and (takeover := self._pool.takeover)):
                raise
            log.warning("%s has taken over addresses of this host: claiming them", self.label(takeover.owner))
            lost = self._pool.accept_takeover()
            self._operations.reclaim(() if self._has_left else lost)
            self._schedule_retry(now)
            self.lease.ranges_lost()
            change = RingChange(updated=True, gained=0)
        finally:
            if was_allocating and (reason := self.blocked_reason()) is not None:
                log.warning("address allocation is blocked: %s", reason)
        self._review_reserves(now)
        if change.updated:
            self._election.end()
            if self.lease:
                self.lease.wake(now)
            self.peers_forgotten([name for name in self._nicknames if not self._directory.is_known(name)])
        if change.gained:
            self._operations.on_gained(now)
        elif change.updated:
            self._operations.retry(now)

    def _vote(self, now: float) -> None:
        """Send our vote only to the proposer. Go routers broadcast it, at n² messages per round."""
        proposer, ours = self._election.vote()
        nicknames = {self._us: self._nicknames.of(self._us)}
        vote = encode_state(
            State(now=int(self._to_unix(now)), sender=self._us, nicknames=nicknames, paxos=ours)
        )
        if proposer == self._us or not self._unicast(proposer, UnicastKind.RING_UPDATE, vote):
            self._broadcast()

    def _finish_election(self, now: float) -> None:
        names = self._election.decision()
        if names is not None and not self._pool.has_ring:
            self._election.end()
            self._pool.divide(names)
            self._broadcast()
            self._operations.on_gained(now)
            self._review_reserves(now)

    def _donate(
        self, wanted: Range, reserves: Mapping[Cidr, Demand], requester: PeerName, now: float
    ) -> None:
        """Handle a space request. The requester learns from our ring what it was granted."""
        if requester == UNKNOWN_PEER:
            raise RemoteProtocolError("space request from a peer without a name")
        if not self._pool.has_ring or requester == self._us or self.is_merging:
            return
        if reserves and self.reserves and not self.is_ephemeral:
            if self.ring.owner_of(wanted.end - 1) == requester:  # it has missed our last response
                self.respond(requester, [], now)
            else:
                self.reserves.on_request(requester, reserves, now)
            return
        self._review_reserves(now)
        self._operations.release_spare(wanted)
        part = self._pool.narrow(wanted)  # earlier releases ignore `--ip-range`
        if self._withholds_fixed(part, requester, now, is_for_reserve=bool(reserves)):
            self.respond(requester, [wanted], now)
        elif self.lease and self.lease.is_ephemeral and self._pool.has_free(part):
            # The denial of a single address would mean that it is in use.
            if not self.lease.request_grant(part, requester, now) and wanted.size > 1:
                self.respond(requester, [wanted], now)
        elif (donation := self._pool.donate(part, requester)) is None:
            self.respond(requester, [wanted], now)
        else:
            log.info("granting %s to %s", donation, self.label(requester))
            self.respond(requester, [], now)
            self._broadcast()

    def _withholds_fixed(
        self, wanted: Range, requester: PeerName, now: float, *, is_for_reserve: bool
    ) -> bool:
        """Whether to deny a request because only fixed addresses are free here."""
        is_claim = wanted.size == 1
        if is_claim or not self._pool.has_free(wanted) or self._pool.list_unfixed([wanted]):
            return False
        return is_for_reserve or not self._requests_for_fixed.is_repeat(requester, wanted, now)

    def respond(self, requester: PeerName, denied: Iterable[Range], now: float) -> None:
        """End a space request: send the denials, if any, and then our ring."""
        for part in denied:
            self._unicast(requester, UnicastKind.SPACE_DENIED, encode_range(part))
        self._unicast(requester, UnicastKind.RING_UPDATE, self.encode_state(now))

    def _broadcast(self) -> None:
        self.channel.broadcast(CurrentState(self.encode_state))

    def _unicast(self, peer: PeerName, kind: UnicastKind, body: bytes) -> bool:
        return self.channel.unicast(peer, bytes((kind,)) + body)

    @property
    def _has_pending_work(self) -> bool:
        return self._operations.is_waiting or self._election.is_running

    def _review_reserves(self, now: float) -> None:
        if self.reserves:
            self.reserves.wake(now)

    def _schedule_retry(self, now: float) -> None:
        """Follow up on operations: retry those that are pending, and replace the addresses that they took."""
        self._review_reserves(now)
        if self._has_pending_work and self._retry_at is None:
            self._retry_at = now + RETRY_INTERVAL_S
