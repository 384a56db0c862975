"""The real `assembly.Router` on loopback, without root. Only the kernel's devices and overlays are replaced.

Router N listens on 127.0.0.N. Every connection works at once, and no frames flow.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.until import until
from weave_cli.base.peer_names import PeerName
from weave_cli.host.network import HostNetwork
from weave_cli.host.system.tcp_info import Silence
from weave_cli.router import assembly
from weave_cli.router.assembly import Router
from weave_cli.router.datapath.overlay.interface import Neighbour
from weave_cli.router.http.discovery_server import DiscoveryServer
from weave_cli.router.ipam.subsystem import IpamSubsystem
from weave_cli.router.options import parse_options
from weave_cli.router.wire.intro import Features

UNDERLAY_MTU = 1500


class Host:
    """A host whose router can be started repeatedly on the same disk."""

    router: Router

    def __init__(self, mesh: Mesh, number: int) -> None:
        self.name = PeerName(0x7A0000000000 + number)
        self.nickname = f"host{number}"
        self.ip = f"127.0.0.{number}"
        self.address = f"{self.ip}:{mesh.port}"
        self.directory = mesh.directory / self.nickname
        self.directory.mkdir()
        self.is_running = False
        #: Clear it to hold the start where the data path is set up, which is its slowest step.
        self.may_finish_start = asyncio.Event()
        self.may_finish_start.set()
        self._mesh = mesh
        self._number = number
        self._neighbours: dict[int, Neighbour] = {}

    async def start(self, *options: str) -> None:
        """Start the router, and return when it is ready or held by `may_finish_start`."""
        if (self.directory / "password").exists():
            options += (f"--password-file={self.directory / 'password'}",)
        common = (
            *(f"--state-dir={self.directory}", f"--name=7a::{self._number}", f"--nickname={self.nickname}"),
            *(f"--host={self.ip}", f"--port={self._mesh.port}"),
            *("--http-addr=127.0.0.1:0", "--dns-listen-address=127.0.0.1:0"),
        )
        self.router = Router(parse_options([*common, *options]))
        self._is_preparing = False
        self._replace_kernel()
        self.is_running = True
        #: Set it to send SIGTERM during the start.
        self.stopping = asyncio.Event()
        self._start = asyncio.create_task(self.router.start(self.stopping))
        await until(lambda: self._is_preparing or self._start.done())
        if self.may_finish_start.is_set() or self._start.done():
            await self._start

    async def finish_start(self) -> None:
        self.may_finish_start.set()
        await self._start

    async def stop(self) -> None:
        self.is_running = False
        self._start.cancel()
        await asyncio.wait([self._start])
        self.set_writable(True)
        # No process exits here, which would close a connection that is accepted during the stop.
        if server := self.router._peers.runner.transport._server:
            asyncio.get_running_loop().remove_reader(server.sockets[0].fileno())
        await _run_ready_callbacks()
        await self.router.stop()
        await _run_ready_callbacks()

    def set_writable(self, is_writable: bool) -> None:
        """Make SQLite refuse all writes, as on a full disk, or accept them again."""
        self.router._context.store.query(f"PRAGMA query_only = {not is_writable}")

    def use_password(self, password: str = "correct horse") -> None:
        (self.directory / "password").touch(mode=0o600)
        (self.directory / "password").write_text(password)

    def reaches(self, other: Host) -> bool:
        """Whether frames have a route to the other host."""
        return other.name in self.router._context.node.frame_routes

    def hear_nothing_from(self, other: Host) -> None:
        """Let the kernel report that the other host does not acknowledge packets."""
        runner = self.router._peers.runner
        read_silence = runner.silence
        runner.silence = lambda conn_id: (
            Silence(seconds=5, unanswered=5, round_trip_s=0.001, backoff_s=6.4)
            if runner._links[conn_id].peer == other.name
            else read_silence(conn_id)
        )

    def list_owners(self) -> set[PeerName]:
        assert isinstance(self.router._ipam, IpamSubsystem)
        return set(self.router._ipam.allocator.ring.owners())

    def _replace_kernel(self) -> None:
        datapath = self.router._datapath
        core = datapath.core
        connections = core.connections
        self._neighbours = {}
        core.prepare = self._prepare
        core.set_mtu = self._set_mtu
        core.open = _succeed
        datapath.shortcut.start = datapath.mac_withdrawal.start = datapath.announcer.start = _ignore
        connections.start_connection = self._start_connection
        connections.end_connection = lambda conn_id: self._neighbours.pop(conn_id, None)
        connections.list_neighbours = lambda: list(self._neighbours.values())
        connections.set_routes = connections.expel_host = core.forget_all_macs = _ignore

    async def _prepare(self, mtu: int) -> None:
        self._is_preparing = True
        await self.may_finish_start.wait()
        await self._set_mtu(mtu)

    async def _set_mtu(self, mtu: int) -> None:
        self.router._datapath.core.upkeep._network = HostNetwork(
            mtu=mtu,
            underlay_mtu=UNDERLAY_MTU,
            bridge_index=0,
            vxlan_index=0,
            tap_index=None,
            failed_sysctls=(),
            rules_changed=False,
        )

    def _start_connection(self, conn_id: int, features: Features, *, remote_ip: str, **_: Any) -> None:
        self._neighbours[conn_id] = Neighbour(
            conn_id=conn_id,
            uid=0,
            name=features.name,
            nickname=features.nickname,
            address=remote_ip,
            udp_port=self._mesh.port,
        )
        self.router._datapath.mtu.update_soon()
        asyncio.get_running_loop().call_soon(self.router._peers.runner.overlay_established, conn_id)


class Mesh:
    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = directory
        self._reservations = ExitStack()
        self.port = self.reserve_port()
        self._replace_host(monkeypatch)

    def reserve_port(self) -> int:
        """A port on which routers can listen, and which the kernel gives to no other socket meanwhile."""
        holder = self._reservations.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("", 0))
        return holder.getsockname()[1]

    def release_ports(self) -> None:
        self._reservations.close()

    def _replace_host(self, monkeypatch: pytest.MonkeyPatch) -> None:
        directory = self.directory
        # Restarts are made with --resume, because all routers would share this file.
        monkeypatch.setattr(assembly, "RESTART_MARKER", directory / "missing/sentinel")
        monkeypatch.setattr(assembly, "DiscoveryServer", partial(DiscoveryServer, root=directory / "d"))
        for target, replacement in {
            "members.upkeep.is_own_address": lambda _: False,
            "peers.configured_peers.is_own_address": lambda _: False,
            "peers.configured_peers.lacks_family": lambda _: False,
            "peers.transport.lacks_family": lambda _: False,
            "ipam.unrecorded_addresses._list_in_use": list,
            "datapath.datapath.DataPath.use_ipv6": _ignore,
            "datapath.mtu.service.find_container_mtu": lambda _: 0,
            "datapath.mtu.service.read_bridge": _ignore,
            "datapath.mtu.service.read_underlay_mtu": lambda: UNDERLAY_MTU,
            "datapath.mtu.service.read_route_mtu": lambda *_, **__: UNDERLAY_MTU,
        }.items():
            monkeypatch.setattr(f"weave_cli.router.{target}", replacement)

    @asynccontextmanager
    async def hosts(self, count: int) -> AsyncIterator[list[Host]]:
        """Hosts whose routers are not started yet. An exception in any callback fails the test."""
        errors: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        hosts = [Host(self, number) for number in range(1, count + 1)]
        try:
            yield hosts
        finally:
            self.release_ports()
            await asyncio.gather(*(host.stop() for host in hosts if host.is_running))
        assert errors == []


async def _run_ready_callbacks() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def _succeed() -> None: ...


def _ignore(*_: object, **__: object) -> None: ...
