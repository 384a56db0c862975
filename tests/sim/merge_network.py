"""Router cores that form several meshes, which then meet."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

from tests.fakes.go_guard import GoGuard
from tests.fakes.mesh_nodes import peer_name
from tests.fakes.network import Station
from tests.fakes.old_node import OldNode
from tests.sim.lease_network import LeaseNetwork
from weave_cli.base.connection_failures import MeshSides
from weave_cli.base.peer_names import PeerName
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.merge.messages import CHANNEL, Kind, decode_message
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.wire.messages import Tag, decode_unicast

Seeds = tuple[PeerName, ...]


class MergeNetwork(LeaseNetwork):
    """Checks after every event that a ring that one owner has given up is not used by any host."""

    def __init__(self, seed: int, kinds: str, *, discovery: bool = True) -> None:
        #: Called for each message of a vote, with its sender's number.
        self.on_vote: Callable[[int, Kind], None] = lambda number, kind: None
        self._owned: dict[int, Seeds] = {}
        self._retired: set[Seeds] = set()
        super().__init__(seed, kinds, whole="10.32.0.0/12", discovery=discovery)
        self.delay_s = 0.005
        self.spread = 20
        if "e" not in kinds:  # without leases, the author of each change is known
            self.guard = GoGuard()

    def add(self, count: int, **options: Any) -> list[Station]:
        self.make_setup = lambda _: IpamInit()
        self.make_node = lambda number, **given: (
            MeshNode if self.lease_hosts[number].has_leases else OldNode
        )(**given)
        return super().add(count, **options)

    def form(self, *meshes: tuple[int, ...]) -> None:
        """Start separate meshes without containers, in which each host owns addresses."""
        for first, *others in meshes:
            for number in others:
                self.connect(number, first)
        self.run_for(10)
        for number in itertools.chain(*meshes):
            assert self.allocates(number)
            self.remove(number, *self.hosts[number].containers)
        self.run_for(40)
        assert len({*map(self.seeds_of, itertools.chain(*meshes))}) == len(meshes)

    def seeds_of(self, number: int) -> Seeds:
        return self.cores[number].allocator.ring.seeds

    def count_rings(self) -> int:
        return len({*map(self.seeds_of, self.running())})

    def find_sides(self, number: int) -> MeshSides:
        """The reason that a host reports for its last refusal."""
        rejections = self.cores[number].node.rejections
        assert self.run_until(lambda: bool(rejections.current(self.now)), 5)
        (sides,) = {rejection.failure.sides for rejection in rejections.current(self.now).values()} - {None}
        assert sides
        return sides

    def soon(self, action: Callable[[], object], delay_s: float = 0) -> None:
        def run() -> None:
            action()

        self._later(delay_s, run)

    def check_merged(self, limit_s: float = 400) -> None:
        """All hosts get one ring, and then each can start a container with an address of its own."""
        assert self.run_until(lambda: self.count_rings() == 1 and self.agrees(), limit_s, 1), {
            number: self.seeds_of(number) for number in self.running()
        }
        nodes = [self.cores[number].node for number in self.running()]
        assert self.run_until(lambda: all(len(node.frame_routes) == len(nodes) for node in nodes), 100)
        self.run_for(5)
        assert all(map(self.allocates, self.running()))
        assert not any(host.waiting for host in self.hosts.values())
        self.check_addresses()
        assert all("seeded by different peers" in error for error in self.errors), self.errors

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        super().on_message(station, tag, payload)
        if tag == Tag.UNICAST and (unicast := decode_unicast(payload)).channel == CHANNEL:
            self.on_vote(station.number, decode_message(unicast.data).kind)

    def _process_outcomes(self, number: int) -> None:
        super()._process_outcomes(number)
        seeds = self.seeds_of(number)
        if (before := self._owned.pop(number, seeds)) != seeds:
            self._retired.add(before)
        if self.cores[number].allocator.count_owned():
            self._owned[number] = seeds
        for other, host in self.hosts.items():
            assert not (host.containers and self.seeds_of(other) in self._retired), (
                f"host{other} is left behind"
            )
        for cidr in self.hosts[number].containers.values():
            assert self.cores[number].allocator.ring.owner_of(cidr.address) == peer_name(number)

    def _check_shares(self) -> None:
        parts = sorted(
            (self.seeds_of(number), part)
            for number, core in self.cores.items()
            if core.allocator.may_allocate() and number not in self._given_up
            for part in core.allocator.ring.owned_by(peer_name(number))
        )
        for (one, first), (other, second) in itertools.pairwise(parts):
            assert one != other or first.end <= second.start, f"{first} and {second} overlap"
