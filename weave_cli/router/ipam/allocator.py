"""The IP address allocator: allocates from this host's part of the range, and shares the range with other
peers.

No I/O: the runtime passes in the time, delivers what `next_event` returns, and commits the journal before it
sends or answers anything. So an address is never allocated twice unless the journal is lost. `AddressPool`
holds what is ours, `Operations` what is pending. The messages are described in docs/protocol/addresses.md.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from weave_cli.base.errors import RemoteProtocolError, RouterError
from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.address_pool import AddressPool, Journal, owner_name
from weave_cli.router.ipam.address_pool import SavedState as SavedState
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.election import InitialRing as InitialRing
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    decode_range,
    decode_state,
    encode_range,
    encode_state,
)
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.operations import Operations, Outcome, PendingAllocation, PendingClaim
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.views import AllocatorView, make_view
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory

log = logging.getLogger(__name__)

#: Seconds between two attempts of pending operations.
RETRY_INTERVAL_S: Final = 5.0


class Allocator(Gossiper):
    """Handles the gossip channel `IPallocation`."""

    def __init__(
        self,
        *,
        name: PeerName,
        uid: int,
        nickname: str,
        whole: Range,
        default_subnet: Cidr,
        setup: InitialRing,
        journal: Journal,
        saved: SavedState,
        directory: PeerDirectory,
        rng: random.Random,
        refusal: Callable[[], str | None] = lambda: None,
    ) -> None:
        """saved: from an earlier run under the same name; uid: of this run. refusal: why this host must not
        take part in the mesh now.
        """
        self._refusal = refusal
        self._us = name
        self.default_subnet = default_subnet
        self._directory = directory
        self._nicknames = Nicknames(name, nickname)
        self._election = Election(NodeId(name, uid), setup)
        self._pool = AddressPool(name, whole, journal, saved)
        self._operations = Operations(name, self._pool, self, rng)
        self._rng = rng
        self._has_left = False
        #: A copy of the state that was sent last, and its bytes: a broadcast asks once for each neighbour.
        self._encoded: tuple[State, bytes] | None = None
        self._retry_at: float | None = None
        self._peer_deadline: float | None = None
        if setup.seeds and not self._pool.has_ring:
            self._pool.divide(setup.seeds)

    def allocate(
        self, request: int, ident: str, subnet: Cidr, *, is_container: bool, now: float, offset: int = 0
    ) -> None:
        """Allocate an address of the subnet: the one that the owner has already, or a free one.

        offset: how much higher containers see the address.
        """
        if self._has_left:
            self._operations.refuse_for_good(request)
        elif self._may_give(request, not self._pool.allocations.find(ident, subnet.network)):
            self._operations.allocate(PendingAllocation(request, ident, subnet, is_container, offset), now)
            self._keep_awake(now)

    def claim(
        self,
        request: int,
        ident: str,
        cidr: Cidr,
        *,
        no_error_on_unknown: bool,
        is_container: bool,
        now: float,
        is_local_only: bool = False,
    ) -> None:
        """Allocate this address to an owner."""
        if self._has_left:
            self._operations.refuse_for_good(request)
        elif self._may_give(request, self._pool.allocations.owner_of(cidr.address) is None):
            pending = PendingClaim(request, ident, cidr, is_container, no_error_on_unknown, is_local_only)
            self._operations.claim(pending, now)
            self._keep_awake(now)

    def wait_for_ring(self, request: int, now: float) -> None:
        """Answered once the range is divided."""
        if self._has_left:
            self._operations.refuse_for_good(request)
        else:
            self._operations.wait_for_ring(request, now)
            self._keep_awake(now)

    def wait_for_peer(self, deadline: float) -> None:
        """Neither divide the range nor allocate before a peer has sent its state, or until the deadline.

        For a router that lost data: others may own addresses that it takes to be its own.
        """
        self._peer_deadline = deadline
        self._operations.is_paused = True

    def drop_claim(self, ident: str, address: int) -> None:
        """Undo a claim, granted or pending, without offering the address to pending requests."""
        self._operations.drop_claim(ident, address)
        for cidr in self._pool.allocations.find(ident, Range(address, address + 1)):
            self._pool.release(ident, cidr)

    def owner_of(self, address: int) -> str | None:
        return self._pool.allocations.owner_of(address)

    def cidrs_of(self, ident: str) -> list[Cidr]:
        return self._pool.allocations.cidrs_of(ident)

    def reserve(self, parts: Iterable[Range]) -> None:
        """Keep these parts of the range for those who ask for addresses there, while others are free."""
        self._pool.reserved = tuple(sorted(parts))

    def cancel(self, request: int, now: float) -> None:
        """The caller is gone: drop its request."""
        self._operations.cancel(request)

    def lookup(self, ident: str, subnet: Cidr) -> list[Cidr]:
        return self._pool.allocations.find(ident, subnet.usable)

    def owned(self) -> dict[str, list[Cidr]]:
        return self._pool.allocations.all()

    def free(self, ident: str, address: int, now: float) -> None:
        """Release one address; raises RouterError if it is not the owner's."""
        owner = owner_name(ident, address)
        for cidr in self._pool.allocations.cidrs_of(owner):
            if cidr.address == address:
                self._pool.release(owner, cidr)
                self._refuse_waiting()
                self._operations.retry(now)
                return
        raise RouterError(f"Unable to free: Free: address {format_address(address)} not found for {ident}")

    def delete(self, ident: str, now: float, *, reuse_last: bool = False) -> None:
        """Release all addresses of an owner; raises RouterError if it has none.

        reuse_last: allocate all other free addresses first.
        """
        cidrs = self._pool.allocations.cidrs_of(ident)
        if not cidrs:
            raise RouterError(f"Delete: no addresses for {ident}")
        for cidr in cidrs:
            self._pool.release(ident, cidr, reuse_last=reuse_last)
        self._refuse_waiting()
        self._operations.retry(now)

    def why_not(self) -> str | None:
        """Why no address is given out here; None if they are."""
        taken = self._pool.takeover
        if (refusal := self._refusal()) is not None or taken is None:
            return refusal
        return f"{self.label(taken.owner)} has taken over addresses of this host: run 'weave rejoin' here"

    def rejoin(self, now: float) -> bool:
        """Accept that others took over addresses of ours; False if nobody did."""
        if self._pool.takeover is None:
            return False
        self._pool.accept_takeover()
        self._operations.retry(now)
        return True

    def _may_give(self, request: int, is_new: bool) -> bool:
        """Refuses the request if it wants another address, and none is given out."""
        reason = self.why_not() if is_new else None
        if reason is not None:
            self._operations.refuse(request, reason)
        return reason is None

    def _refuse_waiting(self) -> None:
        if (reason := self.why_not()) is not None:
            self._operations.refuse_allocations(reason)

    def leave(self, now: float) -> None:
        """Give everything we own to another peer, and allocate nothing any more.

        What others took over, or the original of this copy owns, is not ours to give.
        """
        may_give = self.why_not() is None
        self._has_left = True
        self._operations.cancel_all()
        self._election.end()
        if self._pool.has_ring and may_give:
            heir = self._nicknames.choose_heir(self._pool.ring.owners(), self._directory.is_known)
            self._pool.hand_over(heir)
            if heir is not None:
                self._broadcast()

    def take_over(
        self,
        name_or_nickname: str,
        now: float,
        *,
        find_refusal: Callable[[PeerName], str] = lambda peer: "",
    ) -> int:
        """Take over the ranges of a dead peer. Returns the number of addresses gained; 0 for unknown names
        and ourselves.

        Raises RouterError if the peer is in the mesh: its addresses may be in use, and a Go router that
        loses unused ranges this way crashes (docs/protocol/addresses.md#merging-rings). And if it runs, but
        cannot connect: find_refusal returns why, or an empty string.
        """
        peer = self._nicknames.find(name_or_nickname, self._directory.is_known)
        if peer is None or peer == self._us or self._has_left:
            return 0
        if self._directory.is_known(peer) and self._pool.ring.owned_by(peer):
            raise RouterError(
                f"{self.label(peer)} is in the mesh, and its addresses may be in use: "
                "reset or stop it first, and wait until 'weave status peers' shows it no more"
            )
        if refusal := find_refusal(peer):
            raise RouterError(
                f"{self.label(peer)} runs, and its addresses may be in use, but it cannot connect: {refusal}"
            )
        gained = self._pool.take_over(peer)
        if gained:
            self._broadcast()
            self._operations.on_gained(now)
        return gained

    def learn_nicknames(self, nicknames: Mapping[PeerName, str]) -> None:
        """Nicknames from before a restart, of owners that are not in the mesh."""
        self._nicknames.learn(nicknames)

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        """Drop the nicknames of peers that left the mesh and own nothing."""
        self._nicknames.forget(names, but=self._pool.ring.owners())

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        if not data:
            raise RemoteProtocolError("empty message about addresses")
        match data[0]:
            case UnicastKind.SPACE_REQUEST:
                self._donate(decode_range(data[1:]), source, now)
            case UnicastKind.RING_UPDATE:
                self._take_state(decode_state(data[1:]), source, now)
                self._operations.on_told(source)
            case UnicastKind.SPACE_DENIED:
                self._operations.on_denied(decode_range(data[1:]), source)
            case kind:
                raise RemoteProtocolError(f"message about addresses of the unknown kind {kind}")

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> CurrentState:
        self._take_state(decode_state(data), source, now)
        return CurrentState(self.encode_state)

    def on_gossip(self, data: bytes, now: float) -> None:
        self._take_state(decode_state(data), None, now)

    def complete_state(self, now: float) -> CurrentState:
        return CurrentState(self.encode_state)

    def encode_state(self, now: float) -> bytes:
        """What we know now. Without a ring it has the election's claims; observers send neither and so ask
        for a ring.
        """
        ring = self._pool.ring
        claims = self._election.claims_to_send() if ring.is_empty else None
        state = State(
            now=int(now),
            sender=self._us,
            nicknames=self._nicknames.as_dict(),
            paxos=None if claims is None else dict(claims),
            ring=None if ring.is_empty else Ring(ring.whole, ring.entries, ring.seeds),
        )
        if self._encoded is None or self._encoded[0] != state:
            self._encoded = (state, encode_state(state))
        return self._encoded[1]

    def next_event(self) -> Outcome | None:
        return self._operations.next_event()

    def next_wake(self) -> float | None:
        return min((at for at in (self._retry_at, self._peer_deadline) if at is not None), default=None)

    def on_wake(self, now: float) -> None:
        """Retry pending operations, and propose again while there is no ring."""
        if self._peer_deadline is not None and now >= self._peer_deadline:
            log.warning("no other host has connected: allocating addresses from this host's records")
            self._end_wait_for_peer(now)
        if self._retry_at is None or now < self._retry_at:
            return
        self._retry_at = None
        needs_ring = self._waits and not self._pool.has_ring and not self._operations.is_paused
        if needs_ring and self._election.shall_propose_again(self._rng):
            self._propose(now)
        self._refuse_waiting()
        self._operations.tick(now)
        self._keep_awake(now)

    def set_back(self, by_s: float) -> None:
        if self._retry_at is not None:
            self._retry_at -= by_s
        if self._peer_deadline is not None:
            self._peer_deadline -= by_s

    def other_owners(self) -> set[PeerName]:
        """Other peers that own addresses, and were not removed from the mesh for good."""
        return {*self._pool.ring.owners()} - {self._us, UNKNOWN_PEER}

    def is_owner_away(self) -> bool:
        """Does one of them own addresses while it is not in the mesh?"""
        return not all(map(self._directory.is_known, self.other_owners()))

    def view(self) -> AllocatorView:
        return make_view(
            self.default_subnet,
            self._pool,
            self._operations,
            self._election,
            self._nicknames,
            self._directory,
        )

    def begin_election(self, now: float) -> None:
        """Start an election, or as an observer ask others for their ring; nothing if that is running
        already.
        """
        if not self._election.is_running and not self._operations.is_paused:
            self._propose(now)
            self._keep_awake(now)

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        """Send a space request; False if the owner cannot be reached."""
        return self._unicast(owner, UnicastKind.SPACE_REQUEST, encode_range(wanted))

    def label(self, peer: PeerName | None) -> str:
        return self._nicknames.label(peer)

    def _take_state(self, state: State, sender: PeerName | None, now: float) -> None:
        """See docs/protocol/addresses.md#reactions-to-a-state-message."""
        self._nicknames.learn(state.nicknames)
        if state.ring is not None:
            self._merge(state, now)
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

    def _end_wait_for_peer(self, now: float) -> None:
        self._peer_deadline = None
        self._operations.is_paused = False
        self._refuse_waiting()
        self._operations.retry(now)

    def _merge(self, state: State, now: float) -> None:
        assert state.ring is not None
        could_give = self.why_not() is None
        try:
            news = self._pool.merge(state.ring)
        finally:
            if could_give and (reason := self.why_not()) is not None:
                log.warning("no addresses are given out: %s", reason)
        if news.updated:
            self._election.end()
            self.peers_forgotten([name for name in self._nicknames if not self._directory.is_known(name)])
        if news.gained:
            self._operations.on_gained(now)
        elif news.updated:
            self._operations.retry(now)

    def _vote(self, now: float) -> None:
        """Only the proposer counts votes. Go routers tell everybody, which takes peers² messages a round."""
        proposer, ours = self._election.vote()
        nicknames = {self._us: self._nicknames.of(self._us)}
        vote = encode_state(State(now=int(now), sender=self._us, nicknames=nicknames, paxos=ours))
        if proposer == self._us or not self._unicast(proposer, UnicastKind.RING_UPDATE, vote):
            self._broadcast()

    def _propose(self, now: float) -> None:
        self._election.propose()
        self._broadcast()
        self._finish_election(now)

    def _finish_election(self, now: float) -> None:
        names = self._election.decision()
        if names is not None and not self._pool.has_ring:
            self._election.end()
            self._pool.divide(names)
            self._broadcast()
            self._operations.on_gained(now)

    def _donate(self, wanted: Range, asker: PeerName, now: float) -> None:
        """Answer a space request. The other peer learns from our ring what it got."""
        if asker == UNKNOWN_PEER:
            raise RemoteProtocolError("space request from a peer without a name")
        if not self._pool.has_ring or asker == self._us:
            return
        self._operations.release_spare(wanted)
        donation = self._pool.donate(wanted, asker)
        if donation is None:
            self._unicast(asker, UnicastKind.SPACE_DENIED, encode_range(wanted))
        else:
            log.info("giving %s to %s", donation, self.label(asker))
        self._unicast(asker, UnicastKind.RING_UPDATE, self.encode_state(now))
        if donation is not None:
            self._broadcast()

    def _broadcast(self) -> None:
        self.channel.broadcast(CurrentState(self.encode_state))

    def _unicast(self, peer: PeerName, kind: UnicastKind, body: bytes) -> bool:
        return self.channel.unicast(peer, bytes((kind,)) + body)

    @property
    def _waits(self) -> bool:
        return self._operations.is_waiting or self._election.is_running

    def _keep_awake(self, now: float) -> None:
        """Schedule a retry if anything is pending."""
        if self._waits and self._retry_at is None:
            self._retry_at = now + RETRY_INTERVAL_S
