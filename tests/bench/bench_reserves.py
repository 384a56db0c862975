"""Cost of fetching all reserves at once, as after an upgrade of all hosts.

    python -m tests.bench.bench_reserves [HOSTS:NETWORKS ...]

Allocators run in one process as a full mesh, with up to 20 ms of delay. Elapsed time is simulated and does
not include the CPU time, which is real. Two hosts own the range at the start.
"""

from __future__ import annotations

import argparse
import time

from tests.bench.growth import Figures, render_growth
from tests.fakes.allocators import START, FakeAllocatorMesh
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.reserves import Reserves
from weave_cli.router.networks.placement import find_free_parts


class _CountingMesh(FakeAllocatorMesh):
    messages = 0
    size = 0
    last_sent_at = START

    def post(self, source: PeerName, to: PeerName | None, data: bytes) -> None:
        copies = len(self.peers) - 1 if to is None else 1
        self.messages += copies
        self.size += copies * len(data)
        self.last_sent_at = self.now
        super().post(source, to, data)


def measure(hosts: int, networks: int) -> Figures:
    mesh = _CountingMesh(1, whole="10.32.0.0/12", delay_s=0.02)
    seeds = (mesh.add(1).name, mesh.add(2).name)
    peers = [mesh.add(number, IpamInit(seeds=seeds)) for number in range(1, hosts + 1)]
    subnets: list[Cidr] = []
    for number in range(networks):
        subnets.append(next(find_free_parts(mesh.range, 24, f"net{number}", subnets, [])))
    began = time.process_time()
    for peer in peers:
        peer.allocator.reserves = Reserves(
            peer.name, peer.allocator, is_observer=False, count_peers=lambda: hosts
        )
        peer.allocator.set_network_parts((subnet.network for subnet in subnets), mesh.now)
    mesh.wait(600)
    cpu_s = time.process_time() - began
    state = peers[0].allocator.sender.encode_state(mesh.now)
    began = time.process_time()
    for peer in peers:
        peer.allocator.exchange.on_gossip(state, mesh.now)
    gossip_s = (time.process_time() - began) / hosts
    pools = [peer.allocator.pool for peer in peers]
    return {
        "smallest reserve": min(pool.count_free([subnet.usable]) for pool in pools for subnet in subnets),
        "ring entries": len(pools[0].ring.entries),
        "ring, kB": len(state) / 1000,
        "messages": mesh.messages,
        "kB for each host": mesh.size / 1000 / hosts,
        "settled, simulated s": mesh.last_sent_at + mesh.delay_s - START,
        "CPU for each host, ms": cpu_s * 1000 / hosts,
        "CPU to receive the ring, ms": gossip_s * 1000,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", default=("10:20", "100:100"), metavar="HOSTS:NETWORKS")
    columns = {size: measure(*map(int, size.split(":"))) for size in parser.parse_args().sizes}
    print(render_growth("hosts:networks", columns))


if __name__ == "__main__":
    main()
