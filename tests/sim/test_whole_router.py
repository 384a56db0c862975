"""Whole routers under random operator steps and faults: no two running containers have the same address.

The exception are duplicates that no host could have prevented. All hosts involved must report those once they
have met, and restarting the containers that they name must end them. `--sim-seeds 1000` runs more seeds.
"""

from __future__ import annotations

import random
from collections import Counter
from ipaddress import IPv4Address, IPv4Network
from itertools import chain, combinations
from typing import NamedTuple

import pytest

from tests.fakes.network import START
from tests.placements import Placement, PlacementHistory
from tests.sim.docker_host import Container
from tests.sim.lease_network import EXPIRY_S
from tests.sim.shared_networks import Host, Mesh
from weave_cli.base.constants import IP_RANGE_OPTION
from weave_cli.net.addresses import format_address

pytestmark = pytest.mark.sim

_NAMES = ("shop", "back")
#: Equal, overlapping and adjacent subnets outside the range, one inside it, and one that the router chooses.
_SUBNETS = (*["{}.0/28", "{}.0/27"] * 3, "{}.16/28", "{}.0/29", "10.32.1.0/28", "")
_CLOCK_OFFSETS_S = (0, 0, 0, 0, -90, 90, -3600, 2 * 86400)
_STEPS = 14
#: Hosts that have been connected for this long know each other's networks and containers.
_MEETING_S = 2


class User(NamedTuple):
    """A running container, and where its address came from."""

    host: Host
    container: Container
    address: str
    counterpart: str

    def __str__(self) -> str:
        return f"{self.container.name} on {self.host.name} ({self.container.network}, as {self.counterpart})"


class CheckedMesh(Mesh):
    """Compares the address of each container that starts with those of all others."""

    def __init__(self, *arguments, **options) -> None:
        super().__init__(*arguments, **options)
        self.history = PlacementHistory()
        self.log: list[str] = []
        self.given_up: set[int] = set()
        """The hosts that `weave rmpeer` has named."""
        self._users: dict[Container, User] = {}
        self._met_at: dict[frozenset[Host], float] = {}

    def note(self, host: Host | None, text: str) -> None:
        self.log.append(f"{self.now - START:5.1f} {host.name if host else '     '} {text}")

    def list_users(self) -> list[User]:
        return [self._users[container] for host in self.machines for container in host.docker.list_running()]

    def list_duplicates(self) -> list[tuple[User, User]]:
        return [pair for pair in combinations(self.list_users(), 2) if pair[0].address == pair[1].address]

    def note_meetings(self) -> None:
        pairs = [frozenset(pair) for pair in combinations(self.machines, 2) if self.are_connected(*pair)]
        self._met_at = {pair: self._met_at.get(pair, self.now) for pair in pairs}

    def forget_removals(self) -> None:
        """Removed hosts have rejoined, so their addresses must be unique again."""
        self.given_up.clear()
        for entry in self.lease_hosts.values():
            entry.removed.clear()

    def on_defined(self, host: Host) -> None:
        self.history.note_seen(host.name, _list_placements(host).values())

    def on_started(self, host: Host, container: Container) -> None:
        address = format_address(container.cidr.address)
        counterparts = host.router.allocator.cidrs_of(address)
        assert counterparts, f"{container.name} on {host.name} has {address}, which is not allocated"
        user = User(host, container, address, format_address(counterparts[-1].address))
        self._users[container] = user
        self.note(host, f"    {container.name} has {address}, as {user.counterpart}")
        ip_range = host.docker.networks[container.network].options.get(IP_RANGE_OPTION)
        if ip_range and not container.fixed:
            assert IPv4Address(address) in IPv4Network(ip_range), f"{user} is outside {ip_range}"
        for other in self.list_users():
            if other is not user and other.address == address:
                assert self._is_unavoidable(user, other), f"{address} is given to {user}, but {other} has it"

    def _is_unavoidable(self, new: User, old: User) -> bool:
        self.note_meetings()
        connected_s = self.now - self._met_at.get(frozenset((new.host, old.host)), self.now)
        if new.host is old.host or connected_s > _MEETING_S:
            return False
        if len({self.cores[user.host.number].allocator.ring.seeds for user in (new, old)}) > 1:
            return True  # they are in separate meshes
        removed = self.given_up.union(*(entry.removed for entry in self.lease_hosts.values()))
        if new.host.number in removed or old.host.number in removed:
            return True  # the operator or the lease has declared its addresses unused
        if new.counterpart == old.counterpart:
            return bool(removed)  # an heir also gets what the removed host has since granted to others
        return self.history.is_unavoidable(new.address, new.counterpart, old.counterpart)

    def are_connected(self, first: Host, second: Host) -> bool:
        is_up = first.router and second.router
        one, other = self.stations[first.number], self.stations[second.number]
        return bool(is_up) and self._can_reach(one, other) and other.name in one.node.frame_routes


def _list_placements(host: Host) -> dict[str, Placement]:
    networks = host.router.shared.channel.latest
    return {name: Placement.parse(entry.subnet, entry.allocated_from) for name, entry in networks.items()}


class Scenario:
    """One seed's mesh and the events that happen to it."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        kinds = rng.choice(("pp", "pp", "ppp", "ppp", "ppe"))
        offsets = {number: rng.choice(_CLOCK_OFFSETS_S) for number in range(1, len(kinds) + 1)}
        self.mesh = CheckedMesh(seed, kinds, discovery=rng.random() < 0.7, clock_offsets=offsets)
        self.note = self.mesh.note
        self.log = self.mesh.log
        self.log.append(f"hosts: {kinds}, with clocks that are ahead by {offsets}")
        self.generation = 0
        """Selects the subnets of new networks. Hosts that are apart know nothing about fresh ones."""
        self.counts: Counter[str] = Counter()

    def run(self) -> None:
        with self.mesh as mesh:
            self.join()
            for _ in range(self.rng.choice((1, 1, 1, 2))):
                self.take_steps(_STEPS // 2)
                self.separate()
                self.take_steps(_STEPS)
                self.meet()
                self.take_steps(_STEPS // 4, _EVERYDAY)
                self.check_settled()
                mesh.forget_removals()
            self.check_usable()

    def join(self) -> None:
        """Sometimes the last host first forms a mesh of its own, which has to merge."""
        mesh = self.mesh
        last = mesh.machines[-1]
        is_late = self.rng.random() < 0.25 and not mesh.lease_hosts[last.number].seconds
        for host in mesh.machines[1 : -1 if is_late else None]:
            mesh.connect(host.number, host.number - 1)
        mesh.run_for(6)
        self.create(mesh.machines[0])
        if is_late:
            self.note(last, "is launched alone")
            self.take_steps(_STEPS // 2, _EVERYDAY)
            self.clear(last)
            self.meet()

    def take_steps(self, count: int, steps=None) -> None:
        steps = steps or _EVERYDAY | _FAULTS
        for step in self.rng.choices(list(steps), list(steps.values()), k=count):
            host = self.rng.choice(self.mesh.machines)
            if host.router:
                step(self, host)
            elif self.rng.random() < 0.3:
                self.reboot(host)
            self.wait(self.rng.choice((0.05, 0.5, 2)))

    def wait(self, seconds: float) -> None:
        self.mesh.run_for(seconds)
        self.mesh.note_meetings()

    # Networks

    def create(self, host: Host, name: str = "", subnet: str = "") -> None:
        name = name or self.rng.choice(_NAMES)
        wanted = subnet or self.rng.choice(_SUBNETS).format(f"10.48.{self.generation}")
        options = {}
        if wanted and self.rng.random() < 0.2:
            options[IP_RANGE_OPTION] = str(self.rng.choice(list(IPv4Network(wanted).subnets())))
        if host.create_network(name, wanted, options):
            placement = _list_placements(host)[name]
            self.mesh.history.note_created(host.name, placement)
            self.note(host, f"creates {name}: {placement} {options or ''}")
            self.wait(0.01)

    def remove(self, host: Host, name: str = "") -> None:
        """Remove a network, and first stop its containers on the hosts that are in reach."""
        name = name or self.rng.choice(_NAMES)
        for other in self.mesh.machines:
            if other is host or self.mesh.are_connected(host, other):
                for container in other.docker.list_running(name):
                    self.note(other, f"stops {container.name}")
                    other.docker.stop(container)
        self.wait(0.2)
        if host.remove_network(name):
            self.note(host, f"removes {name}")

    def recreate(self, host: Host, *, keeps_subnet: bool = True) -> None:
        if name := self.pick_network(host):
            subnet = self.rng.choice((host.docker.networks[name].subnet, "")) if keeps_subnet else ""
            self.remove(host, name)
            self.create(host, self.rng.choice((name, name, *_NAMES)), subnet)
            self.run_container(host)

    def pick_network(self, host: Host) -> str:
        return self.rng.choice([name for name in _NAMES if name in host.docker.networks] or [""])

    # Containers

    def run_container(self, host: Host) -> None:
        network = (self.rng.random() < 0.85 and self.pick_network(host)) or "weave"
        subnet = IPv4Network(host.docker.networks[network].subnet)
        fixed = str(subnet[self.rng.choice((1, 1, 2, 5))]) if self.rng.random() < 0.35 else ""
        container = host.run(network, fixed)
        self.note(host, f"runs {container.name} on {network} {fixed}")

    def change_container(self, host: Host) -> None:
        if containers := list(host.docker.containers.values()):
            container = self.rng.choice(containers)
            action = self.rng.choice((host.docker.remove, host.docker.stop if container.cidr else host.start))
            self.note(host, f"{action.__name__}s {container.name}")
            action(container)

    def clear(self, host: Host) -> None:
        self.note(host, "removes its containers")
        for container in list(host.docker.containers.values()):
            host.docker.remove(container)

    # Faults

    def separate(self) -> None:
        host = self.rng.choice(self.mesh.machines)
        if self.rng.random() < 0.2:
            self.power_off(host)
        else:
            self.note(host, "is cut off")
            self.mesh.partition([], [host.number])
        self.wait(self.rng.choice((1, 2, 2, 2, EXPIRY_S)))
        if self.rng.random() < 0.3:
            self.generation += 1
            for host in self.mesh.machines:
                if host.router:
                    self.recreate(host, keeps_subnet=False)

    def restart_router(self, host: Host) -> None:
        self.note(host, "restarts its router")
        host.start_router()

    def power_off(self, host: Host) -> None:
        if host.router:
            self.note(host, "is switched off")
            host.power_off()

    def reboot(self, host: Host) -> None:
        self.power_off(host)
        self.mesh.clock_offsets[host.number] = offset = self.rng.choice(_CLOCK_OFFSETS_S)
        self.note(host, f"boots, with its clock {offset} s ahead")
        host.boot()

    def reset(self, host: Host) -> None:
        """Reset a host and launch it again. One host keeps its data, so that the mesh goes on."""
        if host.number > 1:
            self.note(host, "is reset")
            host.reset()
            self.mesh.history.forget(host.name)
            self.mesh.targets[host.number] = tuple(range(1, host.number))
            host.boot()

    def remove_peer(self, host: Host) -> None:
        """Take over a host that is merely away. Only one host does so: two heirs would be in conflict."""
        other = self.rng.choice(self.mesh.machines[1:])
        if host.number == 1 and not host.router.node.is_known(self.mesh.stations[other.number].name):
            self.note(host, f"removes peer {other.name}")
            self.mesh.given_up.add(other.number)
            host.remove_peer(other)

    # Quiet phase

    def meet(self) -> None:
        """End all faults, and do what status asks for until all hosts are connected."""
        mesh = self.mesh
        for host in mesh.machines:
            if not host.router:
                self.reboot(host)
        self.note(None, "all hosts meet")
        for _ in range(30):
            mesh.meet()
            self.wait(3)
            for host in mesh.machines:
                host.rejoin()
            if self.is_one_mesh():
                return
        raise AssertionError(f"the hosts do not connect: {mesh.errors[-1:]}")

    def is_one_mesh(self) -> bool:
        routers = [host.router for host in self.mesh.machines]
        is_connected = all(len(router.node.frame_routes) == len(routers) for router in routers)
        return is_connected and len({router.allocator.ring.seeds for router in routers}) == 1

    def check_settled(self) -> None:
        mesh = self.mesh
        assert mesh.run_until(self.has_same_networks, 100, every_s=1), "the hosts have different networks"
        for _ in range(3):
            if not mesh.list_duplicates():
                break
            self.counts["duplicates"] += 1
            mesh.run_until(lambda: not self.list_unreported(), 100, every_s=1)
            assert not self.list_unreported(), f"not reported: {self.list_unreported()}"
            self.apply_fixes()
        assert not mesh.list_duplicates(), "the suggested restarts do not help"
        assert mesh.run_until(lambda: not any(map(_list_reported, mesh.machines)), 100, every_s=1), (
            "false report"
        )

    def check_usable(self) -> None:
        """Without the containers, nothing stays allocated, and each host can use each network."""
        mesh = self.mesh
        for host in mesh.machines:
            self.clear(host)
        self.wait(10)
        assert mesh.run_until(lambda: not self.list_allocated(), 100, every_s=1), self.list_allocated()
        for host in mesh.machines:
            assert not host.list_problems()
            overlapping = {row["Network"] for row in host.router.report().get("OverlappingNetworks", ())}
            overlapping |= {
                row["OtherNetwork"] for row in host.router.report().get("OverlappingNetworks", ())
            }
            for network in sorted(host.docker.networks.keys() - overlapping):
                container = host.run(network)
                assert mesh.run_until(lambda: container.cidr, 10), f"{host.name} cannot use {network}"  # noqa: B023
                host.docker.remove(container)

    def list_allocated(self) -> list[tuple[str, str]]:
        return [(host.name, owner) for host in self.mesh.machines for owner in host.router.allocator.owned()]

    def has_same_networks(self) -> bool:
        first, *others = (host.router.shared.channel.latest for host in self.mesh.machines)
        return all(other == first for other in others)

    def list_unreported(self) -> list[str]:
        return [
            f"{user.address} of {first} and {second}, on {user.host.name}"
            for first, second in self.mesh.list_duplicates()
            for user in (first, second)
            if user.address not in _list_reported(user.host)
        ]

    def apply_fixes(self) -> None:
        """Restart the containers that must yield, with all others on an outdated network."""
        restarted = {}
        for host in self.mesh.machines:
            outdated = {network for name, network, _ in host.list_problems() if name == host.name}
            for user in chain.from_iterable(_list_reported(host).values()):
                if user["IsLocal"] and not user["IsRightful"]:
                    restarted[host.docker.containers[user["Container"]]] = host
                    if user["Network"] in outdated:
                        restarted |= dict.fromkeys(host.docker.list_running(user["Network"]), host)
        for container, host in restarted.items():
            self.note(host, f"restarts {container.name}")
            host.docker.stop(container)
        self.wait(3)
        for container, host in restarted.items():
            host.start(container)
        self.wait(10)


def _list_reported(host: Host):
    return {row["Address"]: row["Users"] for row in host.router.report().get("DuplicateAddresses", ())}


#: The steps and their weights.
_EVERYDAY = {
    Scenario.run_container: 9,
    Scenario.change_container: 4,
    Scenario.create: 2,
    Scenario.remove: 1,
    Scenario.recreate: 4,
}
_FAULTS = {Scenario.restart_router: 1, Scenario.reboot: 1, Scenario.reset: 0.4, Scenario.remove_peer: 0.6}


def test_no_two_containers_have_the_same_address(sim_seed: int, caplog: pytest.LogCaptureFixture) -> None:
    scenario = Scenario(sim_seed)
    try:
        scenario.run()
        assert not [record.getMessage() for record in caplog.records if record.exc_info]
    except Exception as error:
        error.add_note("\n".join(scenario.log))
        error.add_note(
            f"repeat with: pytest tests/sim/test_whole_router.py --sim-seeds {sim_seed}-{sim_seed}"
        )
        raise


#: Seeds that have found a fault. They mean something else once the steps or their weights change.
_PAST_FAULTS = {
    "a recreated subnet gets another block": 30,
    "a refused address stays allocated": 200,
    "the block that an absent host has is not preferred": 760,
    "a returning host has not reported its networks yet": 797,
    "a booting host has not started its containers yet": 835,
    "a block that is defined again loses its age": 877,
    "a host leaves just after it has followed a change": 925,
}


@pytest.mark.parametrize("seed", _PAST_FAULTS.values(), ids=_PAST_FAULTS.keys())
def test_seeds_that_have_found_a_fault(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    test_no_two_containers_have_the_same_address(seed, caplog)
