"""Router cores with leases. Each host's uptime has its own origin and rate."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Set
from dataclasses import dataclass, field

from tests.fakes.go_guard import GoGuard
from tests.fakes.mesh_nodes import peer_name
from tests.fakes.network import Station
from tests.fakes.router_cores import RouterNetwork
from tests.fakes.router_disk import DiskCopy
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.leases.messages import CHANNEL
from weave_cli.router.ipam.leases.own_lease import Leases
from weave_cli.router.ipam.operations import Refused, Succeeded

LEASE_S = 40
#: Long enough for a lease to expire and for a voter's turn to come.
EXPIRY_S = LEASE_S + 20


@dataclass(eq=False)
class LeaseHost:
    """Implements LeaseStore and LeaseListener. seconds: the value of `--ephemeral`."""

    seconds: int = 0
    has_leases: bool = True
    """False for a Go router or an earlier release."""
    disk: dict[PeerName, bytes] = field(default_factory=dict)
    removed: list[int] = field(default_factory=list)
    lost: list[tuple[str, Cidr]] = field(default_factory=list)
    disconnected: list[str] = field(default_factory=list)

    def load_leases(self) -> list[bytes]:
        return list(self.disk.values())

    def save_lease(self, host: PeerName, data: bytes | None) -> None:
        if data is None:
            del self.disk[host]
        else:
            self.disk[host] = data

    def on_removing(self, host: PeerName) -> None:
        self.removed.append(host - peer_name(0))

    def on_lapsed(self, missing: Set[PeerName]) -> None:
        assert missing

    def on_rejoined(self) -> None:
        pass

    def on_address_lost(self, owner: str, cidr: Cidr) -> None:
        self.lost.append((owner, cidr))


class _Guard(GoGuard):
    """Rings also travel with leases, so the first host to gossip a change need not be its author."""

    def _check_change(self, sender: PeerName, token: int, version: int, owner: PeerName) -> None:
        pass


class LeaseNetwork(RouterNetwork):
    """Checks after every event that no two hosts can allocate the same address."""

    def __init__(
        self, seed: int, kinds: str, *, whole: str = "10.32.0.0/22", discovery: bool = True, seeds: int = 0
    ) -> None:
        """kinds: a letter per host: p(ermanent), e(phemeral) or g(o). seeds: how many divide the range."""
        names = tuple(map(peer_name, range(1, (seeds or len(kinds)) + 1)))
        super().__init__(seed, whole=whole, make_setup=lambda _: IpamInit(seeds=names), discovery=discovery)
        self.guard = _Guard()
        self.lease_hosts = {
            number: LeaseHost(LEASE_S * (kind == "e"), has_leases=kind != "g")
            for number, kind in enumerate(kinds, 1)
        }
        self.leases: dict[int, Leases] = {}
        #: Called for each message, with its sender's number.
        self.watch: Callable[[int, bytes], None] = lambda number, payload: None
        self._shares: dict[int, object] = {}
        self._given_up: set[int] = set()
        self.add(len(kinds))

    def join(self, *numbers: int) -> None:
        """Let these hosts, or all, dial all others, and wait until the leases are agreed."""
        for number in numbers or self.stations:
            self.connect(number, *(other for other in self.stations if other != number))
        self.run_for(10)

    def destroy(self, *numbers: int) -> None:
        for number in numbers:
            self.stop(number)
            self.hosts[number].containers.clear()
            self.hosts[number].waiting.clear()

    def take_over(self, number: int, dead: int) -> int:
        self._given_up.add(dead)
        return super().take_over(number, dead)

    def restart_with(self, number: int, copy: DiskCopy | None = None) -> None:
        if copy is not None:
            self.lease_hosts[number].disk.clear()
        super().restart_with(number, copy)

    def owners(self, number: int) -> set[int]:
        """The owners according to this host's ring."""
        return {owner - peer_name(0) for owner in self.cores[number].allocator.ring.owners()}

    def heirs(self, number: int, addresses: list[int]) -> set[int]:
        ring = self.cores[number].allocator.ring
        return {(ring.owner_of(address) or 0) - peer_name(0) for address in addresses}

    def share_of(self, number: int) -> list[int]:
        """An address from each range of a host."""
        return [part.start for part in self.cores[number].allocator.ring.owned_by(peer_name(number))]

    def allocates(self, number: int) -> bool:
        """Whether a new container gets an address within a few seconds."""
        ident, host = self.run(number), self.hosts[number]
        self.run_until(lambda: ident not in host.waiting.values(), 15)
        return ident in host.containers

    def next_wake(self, station: Station) -> float:
        wake = self.leases[station.number].next_wake() if station.number in self.leases else None
        return min(super().next_wake(station), float("inf") if wake is None else wake)

    def on_wake(self, station: Station) -> None:
        super().on_wake(station)
        if station.number in self.leases:
            self.leases[station.number].on_wake(self.time_at(station.number))

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        super().on_message(station, tag, payload)
        self.watch(station.number, payload)

    def _build(self, station: Station) -> None:
        super()._build(station)
        number, host = station.number, self.lease_hosts[station.number]
        if not host.has_leases:
            return
        boot, rate = self.now - self.rng.uniform(0, 1e5), self.rng.uniform(0.95, 1.05)
        self.leases[number] = Leases(
            name=station.name,
            seconds=host.seconds,
            allocator=self.cores[number].allocator,
            store=host,
            uptime=lambda: (self.now - boot) * rate,
            is_known=station.node.is_known,
            is_reachable=station.node.is_known,
            is_refused=lambda _: False,
            listener=host,
        )
        self.cores[number].allocator.lease = self.leases[number]
        station.node.open_channel(CHANNEL, self.leases[number])

    def _process_outcomes(self, number: int) -> None:
        host, lease_host, core = self.hosts[number], self.lease_hosts[number], self.cores[number]
        while event := core.allocator.next_event():
            ident = host.waiting.pop(event.request, None)
            if ident is not None and isinstance(event, Refused):
                host.refused.append(event.message)
            elif ident is not None and isinstance(event, Succeeded) and event.cidr:
                host.containers[ident] = event.cidr
                self._register(number, ident, event.cidr)
        while lease_host.lost:
            ident, cidr = lease_host.lost.pop()
            if host.containers.pop(ident, None) == cidr:
                lease_host.disconnected.append(ident)
                core.registry.remove(container=ident, now=self.now)
        share = (core.allocator.may_allocate(), core.allocator.ring.owned_by(peer_name(number)))
        if self._shares.get(number) != share:
            self._shares[number] = share
            self._check_shares()

    def remove(self, number: int, ident: str) -> None:
        """The address of a container may be missing from the records, while it is claimed again."""
        allocator = self.cores[number].allocator
        if allocator.cidrs_of(ident):
            super().remove(number, ident)
        else:
            allocator.drop_claim(ident, self.hosts[number].containers.pop(ident).address)
            self.cores[number].registry.remove(container=ident, now=self.now)
            self.drain(self.stations[number])

    def _check_shares(self) -> None:
        """The hosts that may allocate, including stopped permanent ones, have disjoint ranges."""
        parts = sorted(
            (part, number)
            for number, core in self.cores.items()
            if core.allocator.may_allocate()
            if self.stations[number].is_up or number not in self._given_up
            for part in core.allocator.ring.owned_by(peer_name(number))
        )
        for (first, one), (second, other) in itertools.pairwise(parts):
            assert first.end <= second.start, f"host{one} allocates from {first}, host{other} from {second}"
