"""Both sides of a request for free addresses: whom a host asks, and what the donor responds. No I/O.

A host that has run out asks one peer after another. Donors deny the request if all that they have left was
once used as a fixed address. If all of them deny, the host asks a second time, and then gets such addresses.
"""

from __future__ import annotations

import logging
import random
from collections import defaultdict
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.interfaces import Messenger

log = logging.getLogger(__name__)

#: Go routers repeat a denied request after 5 s.
_REPEAT_S: Final = 12.0


class Requester:
    """Asks other peers for space in a subnet, each at most twice until the next `reset`."""

    def __init__(self, pool: AddressPool, messenger: Messenger, rng: random.Random) -> None:
        self._pool = pool
        self._messenger = messenger
        self._rng = rng
        self._asked: defaultdict[Cidr, set[PeerName]] = defaultdict(set)
        self._in_second_round: set[Cidr] = set()
        self.unanswered: set[Cidr] = set()

    def reset(self) -> None:
        self._asked.clear()
        self._in_second_round.clear()
        self.unanswered.clear()

    def ask_next(self, subnet: Cidr) -> None:
        """Ask one peer at a time: a donor gives half of its space, which serves many allocations."""
        if subnet in self.unanswered:
            return
        for peer in self._rank_donors(subnet):
            if self._messenger.sender.ask_for_space(peer, self._pool.narrow(subnet.network)):
                self.unanswered.add(subnet)
                self._asked[subnet].add(peer)
                return

    def on_denied(self, subnet: Cidr) -> None:
        self.unanswered.discard(subnet)
        self.ask_next(subnet)

    def begin_second_round(self, subnet: Cidr) -> None:
        if subnet not in self._in_second_round:
            self._in_second_round.add(subnet)
            self._asked[subnet].clear()
            self.ask_next(subnet)

    def _rank_donors(self, subnet: Cidr) -> list[PeerName]:
        """The peers that were not asked yet, in random order, weighted by their numbers of free addresses."""
        pool = self._pool
        is_reachable = self._messenger.peers.is_reachable
        wanted = pool.narrow(subnet.network)
        donors = pool.ring.donors_for(wanted, pool.us)
        if subnet in self._in_second_round:
            # A release is not broadcast, so an owner may have more than the ring says.
            owners = {entry.peer for entry, _ in pool.ring.split(wanted)} - {pool.us}
            donors = dict.fromkeys(filter(is_reachable, sorted(owners)), 0) | donors
        asked = self._asked[subnet]
        weights = {peer: free * self._rng.random() for peer, free in donors.items() if peer not in asked}
        # A host that has lost power keeps its route for a while, and would delay the request.
        return sorted(weights, key=lambda donor: (is_reachable(donor), weights[donor]), reverse=True)


class Donor:
    """Grants or denies the space requests of other peers. They learn from our ring what they were granted."""

    def __init__(self, pool: AddressPool, messenger: Messenger) -> None:
        self._pool = pool
        self._messenger = messenger
        self._denied_at: dict[tuple[PeerName, Range], float] = {}

    def serve(self, wanted: Range, requester: PeerName, now: float, *, is_for_reserve: bool) -> None:
        messenger = self._messenger
        part = self._pool.narrow(wanted)  # Go routers ignore `--ip-range`
        if self._has_only_fixed(part) and (is_for_reserve or not self._is_repeat(requester, part, now)):
            messenger.sender.respond(requester, [wanted], now)
        elif messenger.lease.is_ephemeral and self._pool.has_free(part):
            # The denial of a single address would mean that it is in use.
            if not messenger.lease.request_grant(part, requester, now) and wanted.size > 1:
                messenger.sender.respond(requester, [wanted], now)
        elif (donation := self._pool.donate(part, requester)) is None:
            messenger.sender.respond(requester, [wanted], now)
        else:
            log.info("granting %s to %s", donation, messenger.peers.label(requester))
            messenger.sender.respond(requester, [], now)
            messenger.sender.broadcast_state()

    def _has_only_fixed(self, wanted: Range) -> bool:
        """Whether only fixed addresses are free in this range. A claim gets its address all the same."""
        is_claim = wanted.size == 1
        return not is_claim and self._pool.has_free(wanted) and not self._pool.list_unfixed([wanted])

    def _is_repeat(self, requester: PeerName, wanted: Range, now: float) -> bool:
        """Whether this request was denied a moment ago. If not, the caller must deny it now."""
        self._denied_at = {key: at for key, at in self._denied_at.items() if now - at < _REPEAT_S}
        if self._denied_at.pop((requester, wanted), None) is not None:
            return True
        self._denied_at[requester, wanted] = now
        return False
