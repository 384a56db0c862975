"""Router cores under faults: no address is ever duplicated, and all hosts converge.

Each seed is one scenario with two rounds. A round has a fault phase (container churn, slow and broken
connections, partitions, crashes), a quiet phase, and one disruption of a host (its disk is lost or restored,
or it leaves or dies). `--sim-seeds 1000` runs more seeds; `--sim-seeds 300-399` runs a range.
"""

from __future__ import annotations

import random

import pytest

from tests.fakes.mesh_nodes import peer_name
from tests.fakes.router_cores import RouterNetwork
from tests.fakes.router_disk import DiskCopy
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.ipam_init import IpamInit

pytestmark = pytest.mark.sim


class Scenario:
    """One seed's mesh and the events that happen to it."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.count = self.rng.choice([3, 4, 5, 6, 8, 10])
        self.discovery = self.rng.random() < 0.6
        self.first_ring = self.rng.choice(["consensus", "observers", "seeds"])
        whole = self.rng.choice(["10.32.0.0/26", "10.32.0.0/25", "10.32.0.0/22"])
        self.network = RouterNetwork(seed, whole=whole, make_setup=self.setup_of, discovery=self.discovery)
        self.network.delay_s, self.network.spread = self.rng.choice(
            [(0.002, 1), (0.002, 20), (0.02, 5), (0.02, 20), (0.2, 1), (0.2, 2)]
        )
        self.dead: list[int] = []

    def setup_of(self, number: int) -> IpamInit:
        if self.first_ring == "seeds":
            return IpamInit(seeds=tuple(peer_name(seed) for seed in range(1, max(2, self.count // 2) + 1)))
        is_observer = self.first_ring == "observers" and number > self.count - (self.count - 1) // 2
        return IpamInit(peer_count=self.count, is_observer=is_observer)

    def run(self) -> None:
        self.join()
        for _ in range(2):
            self.inject_faults()
            self.converge()
            self.disrupt_one_host()
        self.network.check_agreement()
        self.check_waiting()

    def join(self) -> None:
        """Start the routers one after another, at random intervals."""
        self.network.add(self.count)
        for number in range(2, self.count + 1):
            others = {1, 2, number - 1} if self.discovery else {number - 1, self.rng.randrange(1, number)}
            self.network.connect(number, *sorted(others - {number}))
            self.network.run_for(self.rng.choice([0, 0, 0.1, 3]))
        if self.discovery:
            self.network.connect(1, 2)
        else:
            self.network.connect(1, self.count, self.count - 1)
            self.network.connect(2, self.count)

    # Fault phase

    def inject_faults(self) -> None:
        for _ in range(25):
            self.take_step()
            self.network.run_for(self.rng.choice([0.01, 0.2, 1, 4]))
            self.network.check_addresses()

    def take_step(self) -> None:
        network, rng = self.network, self.rng
        running = network.running()
        number = rng.choice(running)
        host = network.hosts[number]
        match rng.randrange(16):
            case 0 | 1 | 2 | 3 | 4:
                network.run(number, rng.choice([None, None, self.small_subnet()]))
            case 5 | 6 | 7 if host.containers:
                network.remove(number, rng.choice(list(host.containers)))
            case 8:
                offset = rng.randrange(1, network.whole.network.size - 1)
                network.run_at(number, Cidr(network.whole.address + offset, network.whole.prefix_len))
            case 9:
                network.run_at(number, parse_cidr(f"192.168.{number}.{rng.randrange(1, 255)}/16"))
            case 10 | 11:
                network.cut(number, rng.choice(running))
            case 12:
                group = rng.sample(running, rng.randrange(1, len(running)))
                network.partition(group, [other for other in running if other not in group])
            case 13:
                network.heal()
            case 14:
                network.restart_with(number)
            case _:
                host.copies.append(host.disk.copy())

    def small_subnet(self) -> Cidr:
        """A random quarter of the range."""
        whole = self.network.whole
        quarter = whole.network.size // 4
        return Cidr(whole.address + self.rng.randrange(4) * quarter, whole.prefix_len + 2)

    # Quiet phase

    def converge(self) -> None:
        """End all faults and let the gossip converge."""
        network = self.network
        network.heal()
        for number in network.running():
            if not network.cores[number].allocator.view().entries:
                network.run(number)
        self.settle(220)

    def settle(self, limit_s: float) -> None:
        """Check that all hosts agree within this time, and still agree 40 s later."""
        network = self.network
        network.run_for(10)
        network.run_until(network.agrees, limit_s - 10, every_s=10)
        network.check_agreement()
        network.run_for(40)
        network.check_agreement()
        network.check_addresses()

    def disrupt_one_host(self) -> None:
        """Apply a user action or a disk failure to one host of a quiet mesh."""
        network, rng = self.network, self.rng
        number = rng.choice(network.running())
        host = network.hosts[number]
        match rng.randrange(6):
            case 0:
                network.restart_with(number, DiskCopy())
            case 1 if host.copies:
                network.restart_with(number, rng.choice(host.copies))
            case 2 if self.is_connected_without(number):
                network.leave(number)
                network.run_for(70)
                network.check_agreement()
                network.restart_with(number, DiskCopy())
                host.copies.clear()
            case 3 if not self.dead and self.is_connected_without(number):
                self.die(number)
            case 4 if self.dead:
                network.restart_with(self.dead.pop())
            case _:
                network.restart_with(number)
        self.settle(100)
        assert network.errors == [], "correct peers never conflict"

    def is_connected_without(self, number: int) -> bool:
        """Whether the other hosts can still reach each other through their configured targets."""
        network = self.network
        others = set(network.running()) - {number}
        links = [(source, other) for source, targets in network.targets.items() for other in targets]
        reached = {min(others)}
        while grown := {
            far
            for link in links
            for near, far in (link, link[::-1])
            if near in reached and far in others - reached
        }:
            reached |= grown
        return self.discovery or reached == others

    def die(self, number: int) -> None:
        """Stop a host permanently and let another one take over its addresses."""
        network = self.network
        network.stop(number)
        host = network.hosts[number]
        owned = sum(
            entry.size
            for entry in network.cores[network.running()[0]].allocator.view().entries
            if entry.peer == peer_name(number)
        )
        host.containers.clear()
        host.waiting.clear()
        network.run_for(70)
        heir = self.rng.choice(network.running())
        assert network.take_over(heir, number) == owned
        self.dead.append(number)

    def check_waiting(self) -> None:
        """An allocation may be pending only if its subnet has no free address."""
        network = self.network
        used = {cidr.address for host in network.hosts.values() for cidr in host.containers.values()}
        for number in network.running():
            for pending in network.cores[number].allocator.view().pending_allocations:
                usable = pending.subnet.usable
                free = [address for address in range(usable.start, usable.end) if address not in used]
                assert not free, f"host{number} waits for {pending.subnet}, where {len(free)} are free"


def test_mesh_survives_faults(sim_seed: int) -> None:
    try:
        Scenario(sim_seed).run()
    except Exception as error:
        error.add_note(
            f"repeat with: pytest tests/sim/test_router_cores.py --sim-seeds {sim_seed}-{sim_seed}"
        )
        raise


@pytest.mark.timeout(1800)  # 200 routers in one process decode the ring after each grant of a reserve
@pytest.mark.parametrize(
    "count", [pytest.param(40, marks=pytest.mark.full), pytest.param(200, marks=pytest.mark.night)]
)
def test_sparsely_connected_routers_agree(count: int) -> None:
    rng = random.Random(1)
    seeds = tuple(peer_name(number) for number in range(1, 9))
    network = RouterNetwork(
        1, whole="10.32.0.0/16", make_setup=lambda _: IpamInit(seeds=seeds), discovery=False
    )
    network.spread = 20
    network.add(count)
    for number in range(2, count + 1):
        network.connect(number, *{number - 1, rng.randrange(1, number)})
    network.run_for(15)
    hosts = rng.sample(range(1, count + 1), 16)
    for number in hosts:
        network.run(number)
        network.run_for(0.2)
    network.run_for(10)
    network.check_agreement()
    assert all(len(network.hosts[number].containers) == 1 for number in hosts)
    network.partition(range(1, count // 2 + 1), range(count // 2 + 1, count + 1))
    network.run_for(5)
    for number in hosts[:8]:
        network.remove(number, *network.hosts[number].containers)
    network.run_for(5)
    network.heal()
    assert network.run_until(network.agrees, 150, every_s=10)
    network.check_addresses()
    assert network.errors == []
