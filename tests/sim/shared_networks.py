"""Hosts with the real gossip, storage, arbiter and comparison of shared networks, and a model of Docker."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, cast
from unittest.mock import AsyncMock

from tests.fakes.network import FakeNetwork, Station
from tests.fakes.router_disk import MemoryStore
from weave_cli.base.names import SHARED_KEY_OPTION
from weave_cli.net.networks import derive_isolated_network
from weave_cli.plugin.network_comparison import Action, NetworkSpec, compare, make_spec
from weave_cli.router.networks import channel, host_reports
from weave_cli.router.networks.arbiter import NetworkArbiter
from weave_cli.router.networks.definitions import Definition, next_version
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router_api.network_copies import Copy, Member

_TICK_S = 0.5


class Host:
    """An old host has no arbiter and sends no reports, like 0.5.0."""

    def __init__(self, mesh: Mesh, station: Station, *, is_old: bool) -> None:
        self.mesh = mesh
        self.station = station
        self.is_old = is_old
        self.store = MemoryStore()
        self.docker: dict[str, NetworkSpec] = {}
        self.running: set[str] = set()
        self.stopped: set[str] = set()
        self.refusing: set[str] = set()
        self.start_router()

    def start_router(self) -> None:
        node = self.station.node
        us = self.station.name
        self.channel = channel.NetworkChannel(
            us, node, on_change=self.wake, on_defined=self._on_defined, is_owner_away=lambda: False
        )
        self.directory = NetworkDirectory(
            self.channel,
            cast(Any, self.store),
            FormerBlocks(list, lambda peer: True),
            whole=None,
            default=None,
            nickname_of=node.nickname_of,
            clock=lambda: self.mesh.now,
            pump=lambda: None,
            survey=AsyncMock(),
            list_available=list,
            find_mtu=lambda: None,
        )
        self.directory.restore()
        first = host_reports.HostReport(
            version=next_version(self.mesh.now, 0), uid=self.station.uid, release="1"
        )
        self.reports = host_reports.HostReports(us, first, node.uid_of, lambda: None)
        self.arbiter = NetworkArbiter(us, self.channel, self.reports, node.map_uids, self.mesh.now)
        if not self.is_old:
            node.open_channel(host_reports.CHANNEL, self.reports)
        node.open_channel(channel.CHANNEL, self.channel)
        self._containers_changed()

    def wake(self) -> None:
        self._is_due = True

    def create(self, name: str, subnet: int, *, is_internal: bool = False) -> None:
        definition = Definition(version=0, subnet=f"10.32.{subnet}.0/24", is_internal=is_internal)
        self.channel.define(name, definition, self.mesh.now)
        self.mesh.advance(1)

    def remove(self, name: str) -> None:
        self.directory.remove(name)
        self.mesh.advance(1)

    def run(self, name: str) -> bool:
        """Start a container, if Docker and the plugin allow it."""
        if name not in self.docker or name in self.refusing:
            return False
        self.running.add(name)
        self._containers_changed()
        self.mesh.advance(1)
        return True

    def stop(self, name: str) -> None:
        if name in self.running:
            self.running.remove(name)
            self.stopped.add(name)
            self._containers_changed()

    def list_problems(self) -> set[tuple[str, str, str]]:
        return {
            (self.station.node.nickname_of(peer), name, copy.state)
            for peer, report in self.reports.current().items()
            for name, copy in report.problems.items()
        }

    def tick(self) -> None:
        if self._is_due or self.arbiter.is_waiting:
            self._is_due = False
            self.arbiter.copies = {row["name"]: self._apply(row) for row in self.directory.networks()}
            if not self.is_old and self.arbiter.update(self.mesh.now):
                self.directory.save()
                self.wake()
        self.mesh.drain(self.station)

    def _apply(self, row: Any) -> Copy:
        name = row["name"]
        wanted = make_spec(row, has_ipv6=True)
        result = compare(name, wanted, self.docker.get(name), is_in_use=name in self.running)
        self.refusing.discard(name)
        if result.action is not Action.NONE:
            assert name not in self.running
            self.docker.pop(name, None)
            if wanted:
                self.docker[name] = wanted
        elif result.refuses_starts:
            self.refusing.add(name)
        running = (Member("web"),) if name in self.running else ()
        return Copy(result.state, row["version"], result.differences, running, name in self.stopped)

    def _containers_changed(self) -> None:
        keys = (self.docker[name].options[SHARED_KEY_OPTION] for name in self.running)
        self.channel.set_ours((derive_isolated_network(key).vni for key in keys), self.mesh.now)
        self.wake()

    def _on_defined(self) -> None:
        if not self.is_old:
            self.arbiter.update(self.mesh.now)
        self.directory.save()
        self.wake()


class Mesh(FakeNetwork):
    def __init__(self, seed: int, count: int, *, old: Collection[int] = (), discovery: bool = True) -> None:
        super().__init__(seed, discovery=discovery)
        self.spread = 20
        self.hosts: list[Host] = []
        self.hosts = [Host(self, station, is_old=station.number in old) for station in self.add(count)]
        self.join(5)

    def drain(self, station: Station) -> None:
        super().drain(station)
        if station.forgotten:
            host = self.hosts[station.number - 1]
            host.channel.peers_forgotten(station.forgotten)
            host.reports.peers_forgotten(station.forgotten)
            station.forgotten.clear()

    def advance(self, seconds: float) -> None:
        for _ in range(int(seconds / _TICK_S)):
            for host in self.hosts:
                host.tick()
            self.run_for(_TICK_S)

    def split(self, *numbers: int) -> None:
        """Cut these hosts off from the others."""
        self.partition([], numbers)
        self.advance(5)

    def join(self, seconds: float = 100) -> None:
        self.heal()
        for number in range(2, len(self.hosts) + 1):
            self.connect(number, number - 1)
        self.advance(seconds)

    def restart_router(self, host: Host) -> None:
        self.restart(host.station.number)
        host.start_router()

    def list_subnets(self, name: str) -> list[int | None]:
        """The third byte of the subnet that each host's Docker has."""
        return [
            int(host.docker[name].subnet.split(".")[2]) if name in host.docker else None
            for host in self.hosts
        ]
