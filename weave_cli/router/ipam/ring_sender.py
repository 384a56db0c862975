"""Sends the allocator's messages on the channel `IPallocation` (docs/protocol/addresses.md). No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from weave_cli.base.clock import ToUnix
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    encode_range,
    encode_reserve_request,
    encode_state,
)
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import Channel


class RingSender:
    """Encodes and queues each kind of message. The channel opens only after the constructor has run."""

    def __init__(
        self,
        pool: AddressPool,
        election: Election,
        nicknames: Nicknames,
        get_channel: Callable[[], Channel],
        to_unix: ToUnix,
    ) -> None:
        self._pool = pool
        self._election = election
        self._nicknames = nicknames
        self._get_channel = get_channel
        self._to_unix = to_unix
        #: The last state sent and its encoding, cached because a broadcast encodes once per neighbour.
        self._encoded: tuple[State, bytes] | None = None

    def encode_state(self, now: float) -> bytes:
        """Encode the ring, or else the election's claims. Observers send neither, which requests a ring."""
        ring = self._pool.ring
        claims = self._election.claims_to_send() if ring.is_empty else None
        state = State(
            now=int(self._to_unix(now)),
            sender=self._pool.us,
            nicknames=self._nicknames.as_dict(),
            paxos=None if claims is None else dict(claims),
            ring=None if ring.is_empty else Ring(ring.whole, ring.entries, ring.seeds),
        )
        if self._encoded is None or self._encoded[0] != state:
            self._encoded = (state, encode_state(state))
        return self._encoded[1]

    def broadcast_state(self) -> None:
        """Broadcast our state: the ring, or else that of the election."""
        self._get_channel().broadcast(CurrentState(self.encode_state))

    def send_state(self, peer: PeerName, now: float) -> None:
        self._unicast(peer, UnicastKind.RING_UPDATE, self.encode_state(now))

    def send_vote(self, now: float) -> None:
        """Send our vote only to the proposer. Go routers broadcast it, at n² messages per round."""
        us = self._pool.us
        proposer, ours = self._election.vote()
        nicknames = {us: self._nicknames.of(us)}
        vote = encode_state(State(now=int(self._to_unix(now)), sender=us, nicknames=nicknames, paxos=ours))
        if proposer == us or not self._unicast(proposer, UnicastKind.RING_UPDATE, vote):
            self.broadcast_state()

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        """Send a space request; False if the owner cannot be reached."""
        return self._unicast(owner, UnicastKind.SPACE_REQUEST, encode_range(wanted))

    def ask_for_reserves(self, donor: PeerName, window: Range, demands: Mapping[Cidr, Demand]) -> bool:
        """Send a request for reserves; False if there is no route to the donor."""
        return self._unicast(donor, UnicastKind.SPACE_REQUEST, encode_reserve_request(window, demands))

    def respond(self, requester: PeerName, denied: Iterable[Range], now: float) -> None:
        """End a space request: send the denials, if any, and then our ring."""
        for part in denied:
            self._unicast(requester, UnicastKind.SPACE_DENIED, encode_range(part))
        self.send_state(requester, now)

    def _unicast(self, peer: PeerName, kind: UnicastKind, body: bytes) -> bool:
        return self._get_channel().unicast(peer, bytes((kind,)) + body)
