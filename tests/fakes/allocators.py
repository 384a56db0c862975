"""Allocators on a simulated mesh, with journals that survive crashes.

Messages are delayed, reordered and lost according to the seed. After each event a peer commits, responds and
sends, like the router's pump. It can be made to crash at a given journal call, and then restarts from the
committed state. `check` verifies the invariants.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tests.fakes.allocator_parts import build_stand_ins
from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.address_pool import AddressPool, OwnedAddresses, SavedState
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.operations import Cancelled, PendingAllocation, PendingClaim, Refused, Succeeded
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import GossipData

START = 1_700_000_000.0


class CrashError(Exception):
    """A simulated crash of the router."""


def copy_of(saved: SavedState) -> SavedState:
    """A deep copy."""
    ring = saved.ring and Ring(saved.ring.whole, saved.ring.entries, saved.ring.seeds)
    holdings = {
        ident: OwnedAddresses(holding.is_container, list(holding.cidrs))
        for ident, holding in saved.holdings.items()
    }
    return SavedState(ring, holdings, saved.fixed)


@dataclass
class FakeJournal:
    """Queues changes; only `committed` survives a crash. Call number `crash_at` raises Crash."""

    committed: SavedState = field(default_factory=SavedState)
    ring: Ring | None = None
    owned: dict[int, tuple[str, Cidr, bool]] = field(default_factory=dict)
    fixed: Sequence[int] = ()
    commits: int = 0
    calls: int = 0
    crash_at: int | None = None

    def save_ring(self, ring: Ring) -> None:
        self._count()
        self.ring = ring

    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        self._count()
        self.owned[cidr.address] = (ident, cidr, is_container)

    def remove_owned(self, cidr: Cidr) -> None:
        self._count()
        self.owned.pop(cidr.address, None)

    def save_fixed(self, addresses: Sequence[int]) -> None:
        self._count()
        self.fixed = addresses

    def commit(self) -> None:
        self._count()
        holdings: dict[str, OwnedAddresses] = {}
        for ident, cidr, is_container in self.owned.values():
            holdings.setdefault(ident, OwnedAddresses(is_container)).cidrs.append(cidr)
        self.committed = copy_of(SavedState(self.ring or self.committed.ring, holdings, self.fixed))
        self.ring = None
        self.commits += 1
        self._count()

    def reopen(self) -> SavedState:
        """Restart after a crash: changes since the last commit are lost."""
        self.ring = None
        self.fixed = self.committed.fixed
        self.owned = {
            cidr.address: (ident, cidr, holding.is_container)
            for ident, holding in self.committed.holdings.items()
            for cidr in holding.cidrs
        }
        return copy_of(self.committed)

    def _count(self) -> None:
        self.calls += 1
        if self.calls == self.crash_at:
            raise CrashError


class FakePeer:
    """A host whose journal outlives its allocator. Implements Channel and PeerDirectory."""

    def __init__(
        self, mesh: FakeAllocatorMesh, number: int, setup: IpamInit, journal: FakeJournal | None
    ) -> None:
        self.mesh = mesh
        self.number = number
        self.name = PeerName(0x7A0000000000 + number)
        self.setup = setup
        self.journal = journal or FakeJournal()
        self.crashes = -1
        self.answers: dict[int, Cidr | str | None] = {}
        #: Addresses that were granted and not released since, with their owners.
        self.promised: dict[int, str] = {}
        #: Owners whose release was confirmed.
        self.gone: set[str] = set()
        self.start()

    def start(self) -> None:
        """Start a new allocator from the journal."""
        self.crashes += 1
        self._outbox: list[tuple[PeerName | None, bytes | GossipData]] = []
        self._owners: dict[int, str] = {}
        self.allocator = self.make_allocator(self.journal.reopen(), self.journal)
        self.allocator.exchange.channel = self

    def make_allocator(self, saved: SavedState, journal: FakeJournal) -> Allocator:
        return Allocator(
            AddressPool(self.name, self.mesh.range.network, journal, saved),
            Election(
                NodeId(self.name, self.mesh.rng.randrange(1, 1 << 32)),
                self.setup,
                list_targets=tuple,
                count_hosts=len,
                count_voters=lambda: 0,
            ),
            nickname=f"host{self.number}",
            default_subnet=self.mesh.range,
            directory=self,
            rng=self.mesh.rng,
            refusal=lambda: None,
            build_parts=build_stand_ins,
        )

    # PeerDirectory and Channel

    def is_known(self, name: PeerName) -> bool:
        return self.mesh.reaches(self.name, name)

    def nickname_of(self, name: PeerName) -> str:
        return f"host{name & 0xFF}"

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        if not self.mesh.reaches(self.name, destination):
            return False
        self._outbox.append((destination, data))
        return True

    def broadcast(self, data: GossipData) -> None:
        self._outbox.append((None, data))

    def gossip(self, data: GossipData) -> None:
        self._outbox.append((None, data))

    # Events

    def do(self, action: Callable[[Allocator], None]) -> bool:
        """Run an action, then commit and send. Returns False if the peer crashed and restarted."""
        try:
            action(self.allocator)
            self._settle()
        except CrashError:
            self.start()
            return False
        return True

    def allocate(self, ident: str, subnet: Cidr | None = None) -> int:
        """Request an address; returns the request number."""
        number = self.mesh.next_number()
        self._owners[number] = ident
        self.gone.discard(ident)
        wanted = subnet or self.mesh.range
        self.do(
            lambda allocator: allocator.allocate(
                PendingAllocation(number, ident, wanted, is_container=False), self.mesh.now
            )
        )
        return number

    def claim(self, ident: str, text: str, *, early: bool = False) -> int:
        """Claim this address; returns the request number."""
        number = self.mesh.next_number()
        cidr = parse_cidr(text)
        self.gone.discard(ident)
        if not early:
            self._owners[number] = ident
        self.do(
            lambda allocator: allocator.claim(
                PendingClaim(number, ident, cidr, is_in_use=early, is_container=False), self.mesh.now
            )
        )
        return number

    def wait_for_ring(self) -> int:
        """Wait for a ring; returns the request number."""
        number = self.mesh.next_number()
        self.do(lambda allocator: allocator.wait_for_ring(number, self.mesh.now))
        return number

    def delete(self, ident: str) -> None:
        """Release all addresses of an owner."""
        self.promised = {address: owner for address, owner in self.promised.items() if owner != ident}
        if self.do(lambda allocator: allocator.delete(ident, self.mesh.now)):
            self.gone.add(ident)

    def take_over(self, name: str) -> int:
        """Take over a dead peer's ranges; returns the number of addresses gained."""
        gained: list[int] = []
        self.do(
            lambda allocator: gained.append(
                allocator.departures.take_over(name, self.mesh.now, find_refusal=lambda _: "")
            )
        )
        return sum(gained)

    def leave(self) -> None:
        """Hand over all ranges to another peer."""
        self.do(lambda allocator: allocator.departures.leave(self.mesh.now))

    def _settle(self) -> None:
        """Commit, then collect outcomes and messages, like the router's pump."""
        self.journal.commit()
        while event := self.allocator.next_event():
            match event:
                case Succeeded(request=request, cidr=cidr):
                    self.answers[request] = cidr
                    if cidr is not None and request in self._owners:
                        self.promised[cidr.address] = self._owners[request]
                case Refused(request=request, message=reason):
                    self.answers[request] = reason
                case Cancelled(request=request):
                    self.answers[request] = "cancelled"
        for to, data in self._outbox:
            self.mesh.post(self.name, to, data if isinstance(data, bytes) else data.encode(self.mesh.now))
        self._outbox = []


class FakeAllocatorMesh:
    """Fully connected peers, unless `cut` partitions them."""

    def __init__(
        self, seed: int, *, whole: str = "10.32.0.0/26", loss: float = 0.0, delay_s: float = 0.0
    ) -> None:
        self.rng = random.Random(seed)
        self.range = parse_cidr(whole)
        self.loss = loss
        self.delay_s = delay_s
        self.now = START
        self.peers: dict[PeerName, FakePeer] = {}
        self.groups: list[set[PeerName]] = []
        self.errors: list[str] = []
        self._numbers = itertools.count(1)
        self._order = itertools.count()
        self._flight: list[tuple[float, int, PeerName, PeerName, bool, bytes]] = []

    def add(self, number: int, setup: IpamInit | None = None, journal: FakeJournal | None = None) -> FakePeer:
        peer = FakePeer(self, number, setup or IpamInit(), journal)
        self.peers[peer.name] = peer
        return peer

    def next_number(self) -> int:
        return next(self._numbers)

    def cut(self, *groups: Sequence[FakePeer]) -> None:
        """Partition the mesh into these groups; without groups, heal the partition."""
        self.groups = [{peer.name for peer in group} for group in groups]

    def reaches(self, source: PeerName, destination: PeerName) -> bool:
        together = not self.groups or any({source, destination} <= group for group in self.groups)
        return destination in self.peers and together

    # Messages and time

    def post(self, source: PeerName, to: PeerName | None, data: bytes) -> None:
        """Send to one peer or to all. Loss is decided here."""
        for name in self.peers if to is None else [to]:
            if name != source and self.reaches(source, name) and self.rng.random() >= self.loss:
                arrival = self.now + self.rng.random() * self.delay_s
                heapq.heappush(self._flight, (arrival, next(self._order), source, name, to is None, data))

    def deliver(self) -> None:
        """Deliver messages until none are in flight."""
        while self._flight:
            self._deliver_next()

    def gossip(self) -> None:
        """Run one round of periodic gossip."""
        for peer in list(self.peers.values()):
            peer.do(lambda allocator, peer=peer: peer.gossip(allocator.exchange.complete_state(self.now)))  # type: ignore[misc]
        self.deliver()

    def wait(self, seconds: float) -> None:
        """Advance the time, delivering messages and running timers."""
        until = self.now + seconds
        while True:
            wakes = [wake for peer in self.peers.values() if (wake := peer.allocator.next_wake()) is not None]
            arrival = self._flight[0][0] if self._flight else until + 1
            moment = min([arrival, *wakes])
            if moment > until:
                break
            self.now = max(self.now, moment)
            if arrival <= self.now:
                self._deliver_next()
            else:
                self._wake()
        self.now = until

    def _wake(self) -> None:
        for peer in list(self.peers.values()):
            peer.do(lambda allocator: allocator.on_wake(self.now))

    def _deliver_next(self) -> None:
        arrival, _, source, name, is_broadcast, data = heapq.heappop(self._flight)
        self.now = max(self.now, arrival)
        peer = self.peers.get(name)
        if peer is None or not self.reaches(source, name):
            return

        def receive(allocator: Allocator) -> None:
            try:
                if is_broadcast:
                    allocator.exchange.on_broadcast(source, data, self.now)
                else:
                    allocator.exchange.on_unicast(source, data, self.now)
            except RemoteProtocolError as error:  # would close the connection in a real mesh
                self.errors.append(f"{name & 0xFF} from {source & 0xFF}: {error}")

        peer.do(receive)

    # Invariants

    def check(self) -> None:
        """No address is in use twice or outside its peer's ranges, and no granted address was lost."""
        used: dict[int, str] = {}
        for peer in self.peers.values():
            owned = {cidr.address: ident for ident, cidrs in peer.allocator.owned().items() for cidr in cidrs}
            for address, ident in owned.items():
                assert address not in used, f"{address:#x} is used by {used[address]} and {ident}"
            used |= owned
            assert not peer.gone & set(owned.values()), "released addresses have reappeared"
            for address, ident in peer.promised.items():
                assert address in owned, f"host{peer.number} promised {address:#x} to {ident} and lost it"
                assert ident in (owned[address], ANONYMOUS_OWNER)
            ours = [
                Range(entry.token, entry.token + entry.size)
                for entry in peer.allocator.view().entries
                if entry.peer == peer.name
            ]
            inside = [address for address in owned if address in self.range.network]
            assert all(any(address in part for part in ours) for address in inside)
        self._check_versions()

    def _check_versions(self) -> None:
        """No peer has seen a higher version of an entry than its owner, which would reuse that version."""
        views = {name: peer.allocator.view().entries for name, peer in self.peers.items()}
        own = {
            (name, entry.token): entry.version
            for name, entries in views.items()
            for entry in entries
            if entry.peer == name
        }
        for entries in views.values():
            for entry in entries:
                known = own.get((entry.peer, entry.token), entry.version)
                assert entry.version <= known, f"{entry.nickname} forgot a version"
