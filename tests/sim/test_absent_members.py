"""Members find each other on simulated meshes, while hosts stop, return and are reinstalled."""

from __future__ import annotations

from collections import Counter, defaultdict

import pytest

from tests.fakes.mesh_nodes import PORT
from tests.fakes.network import FakeNetwork, Station
from weave_cli.router.mesh.dialling.candidates import MemberAddresses

pytestmark = pytest.mark.sim

#: The longest wait between two attempts, and the time to discover the other hosts.
_FOUND_WITHIN_S = 100
_QUIET_S = 600


class Mesh(FakeNetwork):
    """Each host has only its inviter as a target, and waits for all members."""

    def __init__(self, seed: int, size: int) -> None:
        super().__init__(seed)
        self.dials: Counter[tuple[int, str]] = Counter()
        self.inviters: dict[int, int] = {}
        self.add(1)
        for _ in range(size - 1):
            self.invite()
        assert self.run_until(self.is_full_mesh, _FOUND_WITHIN_S)

    def list_running(self) -> list[Station]:
        return [station for station in self.stations.values() if station.is_up]

    def invite(self, ip: str = "") -> None:
        inviter = self.rng.choice(self.list_running())
        (new,) = self.add(1)
        new.ip = ip or new.ip
        self.inviters[new.number] = inviter.number
        self.connect(new.number, inviter.number)
        self._share_members()

    def resume(self, number: int) -> None:
        self.restart(number)
        if number in self.inviters:
            self.connect(number, self.inviters[number])
        self._share_members()

    def reinstall(self, number: int) -> None:
        """Invite a new host at this one's address, and revoke nothing."""
        self.stop(number)
        self.invite(self.stations[number].ip)

    def _share_members(self) -> None:
        names = defaultdict(set)
        for station in self.stations.values():
            names[f"{station.ip}:{PORT}"].add(station.name)
        members = MemberAddresses(names=names, awaited={station.name for station in self.stations.values()})
        for station in self.list_running():
            station.node.set_members(members, self.now)
            self.drain(station)

    def _arrive(self, station, node, address):
        self.dials[station.number, address] += 1
        connected = {f"{self.stations[number].ip}:{PORT}" for number in station.neighbours}
        assert not (node.find_expectation(address) and address in connected), "it may replace the connection"
        return super()._arrive(station, node, address)

    def list_connections(self) -> set[int]:
        return {conn_id for station in self.list_running() for conn_id in station.ends}


@pytest.mark.parametrize("seed", range(12))
def test_members_find_each_other_and_then_keep_their_connections(seed: int) -> None:
    mesh = Mesh(seed, size=3 + seed % 4)
    replaced = set()
    for _ in range(8):
        station = mesh.rng.choice([s for s in mesh.stations.values() if s.number not in replaced])
        step = mesh.rng.choice(["stop", "resume", "reinstall"]) if len(mesh.list_running()) > 2 else "resume"
        getattr(mesh, step)(station.number)
        if step == "reinstall":
            replaced.add(station.number)
        mesh.run_for(mesh.rng.choice([0.5, 5, 200]))
    assert mesh.run_until(mesh.is_full_mesh, _FOUND_WITHIN_S)

    mesh.run_for(_FOUND_WITHIN_S)
    connections = mesh.list_connections()
    mesh.dials.clear()
    mesh.run_for(_QUIET_S)
    assert mesh.list_connections() == connections
    in_use = {f"{station.ip}:{PORT}" for station in mesh.list_running()}
    assert not [address for _, address in mesh.dials if address in in_use]


def test_halves_of_a_mesh_meet_again_without_the_host_that_invited_them() -> None:
    mesh = Mesh(1, size=5)
    mesh.inviters = dict.fromkeys(range(2, 6), 1)
    mesh.stop(1)
    mesh.partition([2, 3], [4, 5])
    for number in range(2, 6):
        mesh.resume(number)
    mesh.run_for(_QUIET_S)
    assert mesh.stations[2].neighbours == {3}
    assert mesh.dials[2, f"{mesh.stations[4].ip}:{PORT}"] <= 25
    assert {target.address for target in mesh.stations[2].node.targets()} == {f"{mesh.stations[1].ip}:{PORT}"}
    mesh.heal()
    assert mesh.run_until(mesh.is_full_mesh, _FOUND_WITHIN_S)


def test_member_that_returns_after_a_long_absence_is_dialled_like_a_new_peer() -> None:
    mesh = Mesh(2, size=3)
    mesh.stop(3)
    mesh.run_for(_QUIET_S)
    mesh.blocked.add(f"{mesh.stations[2].ip}:{PORT}")
    mesh.inviters[3] = 1
    mesh.resume(3)
    assert mesh.run_until(mesh.is_full_mesh, 6)
