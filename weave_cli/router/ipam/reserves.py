"""Keeps free addresses of each subnet on this host, so that it can start containers alone. No I/O.

A reserve is ordinary free space in the ring. It is not stored separately, and any host that needs an address
can request it. On each host, a subnet is in one of these states:

    stocked     The host has enough: see `ReserveSize`. Allocations and grants can make it short.
    short       It asks the reachable host with the most free addresses there, as soon as there is one.
    requested   It waits for that donor's ring, or for a timeout. Then the subnet is stocked or short.

Addresses that were used as fixed ones are not granted, and do not count as a host's own reserve. A network
with an `--ip-range` has its reserve there, and that range stands for its subnet, also in requests.

A donor that has denied a request is not asked again until its free addresses in the subnet change.

Invariant: granting a reserve never takes the donor below the level that the requester tries to reach. So no
grant is requested back, and space stops moving when containers stop starting.
See docs/protocol/addresses.md#reserves.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_cidr
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.free_space import subtract_ranges
from weave_cli.router.ipam.reserve_policy import (
    Demand,
    choose_reserve,
    clip,
    find_areas,
    rank_parts,
    size_reserve,
)
from weave_cli.router.ipam.ring import Holding, as_cidr, join_ranges

#: Keeps the review off the path of the allocation that causes it.
_REVIEW_DELAY_S: Final = 0.05
#: Each response contains the whole ring, so a donor collects requests for this long.
_BATCH_PER_HOST_S: Final = 0.005
_RESPONSE_S: Final = 3.0
#: A host can become reachable, and a vote can end, without a message to the allocator.
_POLL_S: Final = 2.0
#: Entries are never removed from a ring, and each message contains all of them.
MAX_RING_ENTRIES: Final = 16_384


@dataclass(frozen=True, slots=True, kw_only=True)
class ReserveView:
    """This host's reserve in one subnet."""

    free: int
    minimum: int
    #: Whether the reserve is short, and a reachable host may have more.
    is_refilling: bool


@dataclass(slots=True)
class _Request:
    """An unanswered request."""

    demands: Mapping[Cidr, Demand]
    #: The part of the first subnet that Go routers serve.
    window: Range
    deadline: float
    #: Our own free addresses in the window when the request was sent.
    free_before: int = 0
    denied: set[Range] = field(default_factory=set)


class Reserves:
    """Requests this host's reserves, and grants those of others. Implements the allocator's ReserveKeeper."""

    def __init__(
        self, name: PeerName, allocator: Allocator, *, is_observer: bool, count_peers: Callable[[], int]
    ) -> None:
        """Schedule the first review.

        count_peers: the number of hosts in the mesh, including this one.
        """
        self._us = name
        self._allocator = allocator
        self._pool = allocator.pool
        self._is_observer = is_observer
        self._count_peers = count_peers
        self._subnets: list[Cidr] = []
        self._areas: dict[Cidr, list[Range]] = {}
        self._requests: dict[PeerName, _Request] = {}
        #: What each donor had in a subnet when it denied a request, and how much it was to keep.
        self._denials: dict[tuple[Cidr, PeerName], tuple[Holding, int]] = {}
        #: The windows in which Go routers had nothing free.
        self._empty_windows: dict[Cidr, list[Range]] = {}
        #: Donors that did not respond in time are asked last.
        self._slow: set[PeerName] = set()
        self._share_donor: PeerName | None = None
        self._received: dict[PeerName, Mapping[Cidr, Demand]] = {}
        self._review_at: float | None = None
        self._grant_at: float | None = None
        self.networks_changed(0.0)

    def view(self) -> dict[Cidr, ReserveView]:
        """The reserves by subnet; empty if this host takes none, or the range is not divided yet."""
        if not self._takes_reserves():
            return {}
        hosts = self._count_hosts()
        views = {}
        for subnet in self._areas:
            free = self._pool.count_free(self._areas[subnet])
            minimum = size_reserve(subnet, hosts).minimum
            donors = self._find_donors(subnet, minimum) if free < minimum else {}
            is_refilling = any(map(self._allocator.peers.is_reachable, donors.keys() - self._slow))
            views[subnet] = ReserveView(free=free, minimum=minimum, is_refilling=is_refilling)
        return views

    # ReserveKeeper

    def networks_changed(self, now: float) -> None:
        pool = self._pool
        # The whole range is included because the subnets of new networks come from it.
        parts = [self._allocator.default_subnet.network, *pool.network_parts, pool.whole]
        self._subnets = [parse_cidr(as_cidr(part)) for part in parts]
        self._areas = {
            pool.ip_ranges.get(subnet, subnet): clip(area, pool.find_automatic(subnet))
            for subnet, area in find_areas(self._subnets, pool.whole).items()
        }
        self._denials.clear()
        self._empty_windows.clear()
        self.wake(now)

    def expect_share(self, donor: PeerName) -> None:
        self._share_donor = donor

    def on_request(
        self, requester: PeerName, window: Range, demands: Mapping[Cidr, Demand], now: float
    ) -> None:
        if self._pool.ring.owner_of(window.end - 1) == requester:  # granted, but our response was lost
            self._allocator.sender.respond(requester, [], now)
            return
        self._received[requester] = demands
        if self._grant_at is None:
            self._grant_at = now + _BATCH_PER_HOST_S * self._count_peers()

    def on_denied(self, donor: PeerName, part: Range) -> None:
        request = self._requests.get(donor)
        if request and part in (request.window, *(subnet.network for subnet in request.demands)):
            request.denied.add(part)

    def on_ring_update(self, donor: PeerName) -> None:
        self._slow.discard(donor)
        if donor == self._share_donor:
            self._share_donor = None
        request = self._requests.pop(donor, None)
        if request is None:
            return
        for subnet in self._areas.keys() & request.demands.keys():
            if subnet.network in request.denied:
                holding = self._pool.ring.survey(self._areas[subnet])[donor]
                self._denials[subnet, donor] = (holding, request.demands[subnet].keep)
        if request.window in request.denied:
            first = next(iter(request.demands))
            windows = self._empty_windows.get(first, [])
            self._empty_windows[first] = join_ranges(sorted([*windows, request.window]))

    def wake(self, now: float) -> None:
        due = now + _REVIEW_DELAY_S
        if self._review_at is None or due < self._review_at:
            self._review_at = due

    def next_wake(self) -> float | None:
        return min((wake for wake in (self._review_at, self._grant_at) if wake is not None), default=None)

    def on_wake(self, now: float) -> None:
        if self._grant_at is not None and now >= self._grant_at:
            self._grant_at = None
            self._grant_all(now)
        if self._review_at is not None and now >= self._review_at:
            self._review_at = None
            self._review(now)

    # Requester

    def _review(self, now: float) -> None:
        """Request addresses for the subnets that are short, with one message for each donor."""
        if not self._takes_reserves():
            return
        self._update_requests(now)
        requested = {subnet for request in self._requests.values() for subnet in request.demands}
        hosts = self._count_hosts()
        batches: dict[PeerName, dict[Cidr, Demand]] = defaultdict(dict)
        used = sorted(self._pool.allocations.addresses())
        for subnet, area in self._areas.items():
            is_used = any(bisect_left(used, part.start) < bisect_left(used, part.end) for part in area)
            unfixed = sum(part.size for part in self._pool.list_unfixed(area))
            demand = size_reserve(subnet, hosts).find_demand(unfixed, is_used=is_used)
            if demand is None:
                self._empty_windows.pop(subnet, None)
            elif donors := self._find_donors(subnet, demand.keep):
                self._review_at = now + _POLL_S
                donor = self._choose_donor(donors)
                if donor is not None and donor not in self._requests and subnet not in requested:
                    batches[donor][subnet] = demand
        if self._allocator.may_move_space():
            for donor, demands in batches.items():
                self._request(donor, demands, now)

    def _update_requests(self, now: float) -> None:
        for donor, request in list(self._requests.items()):
            # Ephemeral donors respond only with a broadcast.
            if self._pool.count_free([request.window]) > request.free_before:
                del self._requests[donor]
            elif now >= request.deadline:
                del self._requests[donor]
                self._slow.add(donor)
        if self._share_donor is not None:
            # The share will probably make further requests unnecessary.
            demands = dict.fromkeys(self._areas, Demand(0, keep=0))
            request = _Request(demands, self._pool.whole, now + _RESPONSE_S)
            self._requests[self._share_donor] = request
            self._share_donor = None

    def _find_donors(self, subnet: Cidr, keep: int) -> dict[PeerName, Holding]:
        """The hosts that may have more than `keep` free addresses, whether or not they are reachable."""
        ring = self._pool.ring
        if len(ring.entries) >= MAX_RING_ENTRIES:
            return {}
        return {
            peer: holding
            for peer, holding in ring.survey(self._areas[subnet]).items()
            if peer != self._us and holding.max_free > keep
            if self._denials.get((subnet, peer)) != (holding, keep)
        }

    def _choose_donor(self, donors: Mapping[PeerName, Holding]) -> PeerName | None:
        def rank(peer: PeerName) -> tuple[bool, int]:
            return peer not in self._slow, donors[peer].max_free

        return max(filter(self._allocator.peers.is_reachable, donors), key=rank, default=None)

    def _request(self, donor: PeerName, demands: Mapping[Cidr, Demand], now: float) -> None:
        subnet, demand = next(iter(demands.items()))
        holding = self._pool.ring.survey(self._areas[subnet])[donor]
        untried = subtract_ranges(holding.parts, self._empty_windows.get(subnet, []))
        if not untried:
            self._denials[subnet, donor] = (holding, demand.keep)
            self._empty_windows.pop(subnet, None)
            self.wake(now)
            return
        part = next(rank_parts(subnet, untried))
        # Go routers grant up to half of the window. It has at least two addresses, because a request for
        # a single one would take it from a stopped container.
        window = Range(part.end - max(2, min(part.size, 2 * demand.size)), part.end)
        if self._allocator.sender.ask_for_reserves(donor, window, demands):
            free = self._pool.count_free([window])
            self._requests[donor] = _Request(demands, window, now + _RESPONSE_S, free)

    # Donor

    def _grant_all(self, now: float) -> None:
        received = self._received
        self._received = {}
        if not self._allocator.may_grant_reserves(now):
            return  # the requests are repeated
        hosts = self._count_hosts()
        denials: dict[PeerName, list[Range]] = {}
        has_granted = False
        for requester in filter(self._allocator.peers.is_reachable, received):
            denials[requester] = []
            for subnet, demand in received[requester].items():
                parts = self._choose_grant(subnet, demand, hosts)
                for part in parts:
                    self._pool.grant(part, requester)
                    has_granted = True
                if not parts:
                    denials[requester].append(subnet.network)
        if has_granted:
            self._pool.count_and_save()
            self._allocator.sender.broadcast_state()
        for requester, denied in denials.items():
            self._allocator.sender.respond(requester, denied, now)

    def _choose_grant(self, subnet: Cidr, demand: Demand, hosts: int) -> list[Range]:
        if len(self._pool.ring.entries) >= MAX_RING_ENTRIES:
            return []
        area = self._areas.get(subnet)
        if area is None:  # the request has overtaken the network's definition
            area = find_areas([subnet, *self._subnets], self._pool.whole)[subnet]
        free = self._pool.list_unfixed(area)
        size = size_reserve(subnet, hosts)
        surplus = sum(part.size for part in free) - max(size.minimum, demand.keep)
        # A new host may not know yet how large the mesh is.
        return choose_reserve(subnet, free, min(demand.size, size.working, surplus))

    # Both

    def _takes_reserves(self) -> bool:
        return self._pool.has_ring and not self._is_observer and not self._allocator.lease.is_ephemeral

    def _count_hosts(self) -> int:
        return max(self._count_peers(), len(self._allocator.peers.other_owners()) + 1)
