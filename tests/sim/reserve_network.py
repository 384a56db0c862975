"""Router cores that keep reserves in the subnets of several networks."""

from __future__ import annotations

from collections import Counter
from typing import Any

from tests.fakes.allocator_parts import NoReserves
from tests.fakes.network import Station
from tests.sim.lease_network import LeaseNetwork
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.messages import CHANNEL, UnicastKind
from weave_cli.router.networks.placement import find_free_parts
from weave_cli.router.wire.messages import Tag, decode_unicast


class ReserveNetwork(LeaseNetwork):
    """Hosts that have joined the first one. In addition to LeaseNetwork's kinds, there is o(bserver)."""

    def __init__(self, seed: int, kinds: str, *, whole: str = "10.32.0.0/12") -> None:
        self.kinds = dict(enumerate(kinds, 1))
        self.subnets: list[Cidr] = []
        self.requests: Counter[PeerName] = Counter()
        super().__init__(seed, kinds, whole=whole)
        for number in list(self.kinds)[1:]:
            self.connect(number, 1)
        self.run_for(15)

    def add(self, count: int, **options: Any) -> list[Station]:
        self.make_setup = lambda number: IpamInit(is_observer=self.kinds[number] == "o")
        return super().add(count, **options)

    def create(self, name: str, *, on: int = 1, prefix_len: int = 24) -> Cidr:
        """Create a network, and wait for its reserves."""
        available = self.cores[on].allocator.peers.list_available()
        self.subnets.append(next(find_free_parts(self.whole, prefix_len, name, self.subnets, available)))
        for number in self.running():
            self._define_networks(number)
            self.drain(self.stations[number])
        self.run_for(5)
        return self.subnets[-1]

    def starts(self, number: int, subnet: Cidr, *, within_s: float = 0) -> bool:
        ident = self.run(number, subnet)
        return self.run_until(lambda: ident in self.hosts[number].containers, within_s)

    def count_free(self, subnet: Cidr) -> list[int]:
        return [core.allocator.pool.count_free([subnet.usable]) for core in self.cores.values()]

    def check_at_rest(self) -> None:
        """Once gossip has spread the free counts, no host requests anything."""
        self.run_for(70)
        before = self.requests.copy()
        self.run_for(100)
        assert self.requests == before

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        super().on_message(station, tag, payload)
        if tag == Tag.UNICAST:
            unicast = decode_unicast(payload)
            if unicast.channel == CHANNEL and unicast.data[0] == UnicastKind.SPACE_REQUEST:
                self.requests[unicast.source] += 1

    def _build(self, station: Station) -> None:
        super()._build(station)
        if self.kinds[station.number] == "g":
            allocator = self.cores[station.number].allocator
            allocator.reserves = NoReserves(allocator)
        self._define_networks(station.number)

    def _define_networks(self, number: int) -> None:
        self.cores[number].allocator.set_network_parts((subnet.network for subnet in self.subnets), self.now)
