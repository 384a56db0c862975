"""Router cores (mesh node, allocator and name registry) on a simulated network.

Containers belong to hosts and outlive routers. A container keeps the address that it was given and expects
its name to be registered. After a restart the host acts like the plugin: it releases the addresses of removed
containers, claims the others again, and registers their names again.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.fakes.allocator_parts import build_stand_ins
from tests.fakes.go_guard import GoGuard
from tests.fakes.mesh_nodes import peer_name
from tests.fakes.network import ConnectionEnd, FakeNetwork, Station
from tests.fakes.router_disk import DiskCopy, MemoryStore, RouterDisk
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.dns.registry.registry import CHANNEL as NAMES
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.founding import CHANNEL as FOUNDING
from weave_cli.router.ipam.founding import Founding
from weave_cli.router.ipam.merge.channel import Merging
from weave_cli.router.ipam.merge.messages import CHANNEL as MERGING
from weave_cli.router.ipam.messages import CHANNEL as ADDRESSES
from weave_cli.router.ipam.operations import Cancelled, PendingAllocation, PendingClaim, Refused, Succeeded
from weave_cli.router.ipam.reserves import Reserves
from weave_cli.router.mesh.node import MERGING_FEATURE, MeshNode

#: Reasons for which a healthy node closes a connection.
_HARMLESS = ("Multiple connections to", "cannot connect to ourself", "Found unknown remote name")
#: Reasons for which the simulated network closes a connection.
_SIMULATED = ("cut", "stopped", "read timed out", "closed by the other end")


@dataclass(eq=False)
class Core:
    """The parts of one run of a router."""

    node: MeshNode
    allocator: Allocator
    registry: NameRegistry
    founding: Founding
    merging: Merging


@dataclass(eq=False)
class Host:
    """The state that outlives a router. waiting: the container of each pending request, by number."""

    number: int
    disk: RouterDisk
    setup: IpamInit
    store: MemoryStore = field(default_factory=MemoryStore)
    containers: dict[str, Cidr] = field(default_factory=dict)
    waiting: dict[int, str] = field(default_factory=dict)
    refused: list[str] = field(default_factory=list)
    copies: list[DiskCopy] = field(default_factory=list)


class RouterNetwork(FakeNetwork):
    """Hosts with routers. Containers have unique names of the form `cN`."""

    def __init__(
        self, seed: int, *, whole: str, make_setup: Callable[[int], IpamInit], discovery: bool = True
    ) -> None:
        super().__init__(seed, discovery=discovery)
        self.whole = parse_cidr(whole)
        self.make_setup = make_setup
        self.guard = GoGuard()
        self.hosts: dict[int, Host] = {}
        self.cores: dict[int, Core] = {}
        self.targets: dict[int, tuple[int, ...]] = {}
        self.errors: list[str] = []
        self._numbers = itertools.count(1)

    # User actions

    def connect(self, number: int, *others: int) -> None:
        self.targets[number] = (*self.targets.get(number, ()), *others)
        super().connect(number, *others)

    def run(self, number: int, subnet: Cidr | None = None) -> str:
        """Start a container with any address of a subnet."""
        request = next(self._numbers)
        ident = f"c{request}"
        self.hosts[number].waiting[request] = ident
        wanted = subnet or self.whole
        core = self.cores[number]
        core.allocator.allocate(
            PendingAllocation(request, ident, wanted, is_container=True), self.time_at(number)
        )
        self.drain(self.stations[number])
        return ident

    def run_at(self, number: int, cidr: Cidr) -> str:
        """Start a container with this address."""
        request = next(self._numbers)
        ident = f"c{request}"
        self.hosts[number].waiting[request] = ident
        self._claim(number, request, ident, cidr, blocking=True)
        self.drain(self.stations[number])
        return ident

    def remove(self, number: int, ident: str) -> None:
        """Remove a container."""
        cidr = self.hosts[number].containers.pop(ident)
        core = self.cores[number]
        core.registry.remove(container=ident, now=self.time_at(number))
        core.allocator.free(ident, cidr.address, self.time_at(number))
        self.drain(self.stations[number])

    def restart_with(self, number: int, copy: DiskCopy | None = None) -> None:
        """Restart a router from its disk, or from a copy of it."""
        host = self.hosts[number]
        host.waiting.clear()
        host.disk.load(host.disk.copy() if copy is None else copy)
        self.restart(number)
        super().connect(number, *self.targets.get(number, ()))
        station, core = self.stations[number], self.cores[number]
        for ident in core.allocator.owned():
            if ident not in host.containers:
                core.allocator.delete(ident, self.time_at(number))
        for ident, cidr in host.containers.items():
            self._claim(number, next(self._numbers), ident, cidr, blocking=False)
            self._register(number, ident, cidr)
        self.drain(station)

    def take_over(self, number: int, dead: int) -> int:
        """Run `weave rmpeer` on one host; returns the number of addresses gained."""
        self.guard.takes_over(peer_name(dead))
        gained = self.cores[number].allocator.departures.take_over(
            f"host{dead}", self.time_at(number), find_refusal=lambda _: ""
        )
        self.drain(self.stations[number])
        return gained

    def leave(self, number: int) -> None:
        """`weave reset`: remove all containers, hand over the ranges, and stop the router."""
        for ident in list(self.hosts[number].containers):
            self.remove(number, ident)
        self.cores[number].founding.leave()
        self.cores[number].allocator.departures.leave(self.time_at(number))
        self.drain(self.stations[number])
        self.run_for(1)
        self.stop(number)
        self.hosts[number].waiting.clear()

    def running(self) -> list[int]:
        return [number for number, station in self.stations.items() if station.is_up]

    # FakeNetwork hooks

    def next_wake(self, station: Station) -> float:
        core = self.cores[station.number]
        parts = (core.node, core.founding, core.merging, core.allocator, core.registry)
        wakes = (part.next_wake() for part in parts)
        return min(wake for wake in wakes if wake is not None)

    def on_wake(self, station: Station) -> None:
        core = self.cores[station.number]
        for part in (core.node, core.founding, core.merging, core.allocator, core.registry):
            part.on_wake(self.time_at(station.number))

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        self.guard.hear(station.name, tag, payload)

    def drain(self, station: Station) -> None:
        number = station.number
        if number not in self.cores or self.cores[number].node is not station.node:
            self._build(station)
        self.cores[number].founding.settle(self.time_at(number))
        super().drain(station)
        if station.forgotten:
            forgotten, station.forgotten = frozenset(station.forgotten), []
            self._on_forgotten(number, forgotten)
            super().drain(station)
        # This precedes all sending, because messages are pulled by a separate action.
        self.hosts[number].disk.commit()
        self._process_outcomes(number)

    def _on_forgotten(self, number: int, names: frozenset[PeerName]) -> None:
        self.cores[number].allocator.peers.forget(names)
        self.cores[number].registry.peers_forgotten(names, self.time_at(number))

    def _build(self, station: Station) -> None:
        number, node = station.number, station.node
        if number not in self.hosts:
            self.hosts[number] = Host(number, RouterDisk(station.name), self.make_setup(number))
        host = self.hosts[number]
        allocator = Allocator(
            AddressPool(station.name, self.whole.network, host.disk, host.disk.load(host.disk.copy())),
            Election(
                NodeId(station.name, station.uid),
                host.setup,
                list_targets=node.direct.texts,
                count_hosts=node.count_hosts,
                count_voters=lambda: founding.count_voters(),
            ),
            nickname=f"host{number}",
            default_subnet=self.whole,
            directory=node,
            rng=random.Random(self.rng.random()),
            refusal=lambda: None,
            build_parts=build_stand_ins,
        )
        founding = Founding(
            node,
            allocator,
            host.store,
            setup=host.setup,
            is_ephemeral=False,
            list_targets=node.direct.texts,
        )
        merging = Merging(node, allocator, host.store, random.Random(station.uid))
        if MERGING_FEATURE in node.features():
            node.open_channel(MERGING, merging)
            allocator.merging = merging
            allocator.reserves = Reserves(
                station.name,
                allocator,
                is_observer=host.setup.is_observer,
                count_peers=lambda: len(node.map_uids()),
            )
        node.open_channel(ADDRESSES, allocator.exchange)
        node.open_channel(FOUNDING, founding)
        registry = NameRegistry(name=station.name, domain="weave.local.", directory=node)
        node.open_channel(NAMES, registry)
        self.cores[number] = Core(node, allocator, registry, founding, merging)

    def _process_outcomes(self, number: int) -> None:
        host, core = self.hosts[number], self.cores[number]
        while event := core.allocator.next_event():
            ident = host.waiting.pop(event.request, None)
            match event:
                case Succeeded(cidr=Cidr() as cidr) if ident is not None:
                    host.containers[ident] = cidr
                    self._register(number, ident, cidr)
                case Refused(message=reason) if ident is not None:
                    host.refused.append(reason)
                case Refused(message=reason):
                    raise AssertionError(f"host{number} may not keep an address: {reason}")
                case Succeeded() | Cancelled():
                    pass

    def _claim(self, number: int, request: int, ident: str, cidr: Cidr, *, blocking: bool) -> None:
        self.cores[number].allocator.claim(
            PendingClaim(request, ident, cidr, is_in_use=not blocking, is_container=True),
            self.time_at(number),
        )

    def _close(self, end: ConnectionEnd, reason: str, *, notify_node: bool) -> None:
        if not reason.startswith((*_HARMLESS, *_SIMULATED)):
            self.errors.append(f"host{end.station.number} from host{end.other.station.number}: {reason}")
        super()._close(end, reason, notify_node=notify_node)

    def _register(self, number: int, ident: str, cidr: Cidr) -> None:
        self.cores[number].registry.add(f"{ident}.weave.local.", ident, cidr.address, self.time_at(number))
        super().drain(self.stations[number])

    # Invariants

    def check_addresses(self) -> None:
        """No two containers have the same address."""
        users: dict[int, str] = {}
        for host in self.hosts.values():
            for ident, cidr in host.containers.items():
                other = users.setdefault(cidr.address, ident)
                assert other == ident, f"{cidr} is given to {other} and {ident}"

    def agrees(self) -> bool:
        """Whether `check_agreement` passes."""
        try:
            self.check_agreement()
        except AssertionError:
            return False
        return True

    def check_agreement(self) -> None:
        """After a quiet period, all hosts have the same complete ring and exactly the names in use."""
        running = self.running()
        rings = {
            number: [
                (entry.token, entry.size, entry.peer) for entry in self.cores[number].allocator.view().entries
            ]
            for number in running
        }
        first = rings[running[0]]
        assert first, "there is a ring"
        for number, ring in rings.items():
            assert ring == first, f"the rings of host{running[0]} and host{number} differ"
        assert sum(size for _, size, _ in first) == self.whole.network.size
        living = {ident: (number, cidr) for number in running for ident, cidr in self._containers(number)}
        for ident, (number, cidr) in living.items():
            assert self.cores[number].allocator.lookup(ident, cidr) == [cidr], f"{ident} lost {cidr}"
            owner = self._owner(first, cidr.address)
            assert owner in (None, peer_name(number)), f"{cidr} of {ident} is in another peer's range"
        self._check_names({ident: cidr.address for ident, (_, cidr) in living.items()})

    def _containers(self, number: int) -> list[tuple[str, Cidr]]:
        return list(self.hosts[number].containers.items())

    def _owner(self, ring: list[tuple[int, int, PeerName]], address: int) -> PeerName | None:
        return next((peer for token, size, peer in ring if token <= address < token + size), None)

    def _check_names(self, living: dict[str, int]) -> None:
        for number in self.running():
            registered = {
                entry.container_id: entry.address
                for entry in self.cores[number].registry.entries()
                if entry.is_alive
            }
            lost, stale = living.keys() - registered.keys(), registered.keys() - living.keys()
            assert not lost, f"host{number} does not know {sorted(lost)}"
            assert not stale, f"host{number} still knows {sorted(stale)}"
            assert registered == living
