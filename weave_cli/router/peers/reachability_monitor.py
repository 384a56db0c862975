"""Runs router/mesh/reachability.py: collects its evidence, and carries out its decisions.

The router forgets the MAC addresses of an unreachable host's containers. If the host is alive after all, each
container's next frame restores its forwarding entry.

A silent connection is closed if witnesses still hear the neighbour, if this host's address has changed, or if
a third peer reports that the neighbour has closed it. DNS changes that were queued on it are not lost: they
arrive with the next connection, or with the periodic gossip within about 30 s.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Iterable, Iterator, Set

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.host_port import split_host_port
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.daemon.timers import Timer
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.datapath.sleeve.connection import SleeveConnection
from weave_cli.router.mesh import witnesses
from weave_cli.router.mesh.failure_detector import LONG_STALL_S, RESTART_S
from weave_cli.router.mesh.local_peer import LocalConnection
from weave_cli.router.mesh.outages import OutageHistory
from weave_cli.router.mesh.reachability import Reachability, Sample
from weave_cli.router.peers.host_probe import accepts, goes_down
from weave_cli.router.peers.mesh_runner import MeshRunner
from weave_cli.router.peers.redialer import Redialer

log = logging.getLogger(__name__)


class ReachabilityMonitor:
    """Calls `on_change` with all unreachable hosts whenever they change. One timer serves all connections."""

    def __init__(
        self,
        context: RouterContext,
        runner: MeshRunner,
        datapath: DataPath,
        *,
        list_owners: Callable[[], Iterable[PeerName]],
        on_change: Callable[[frozenset[PeerName]], None],
    ) -> None:
        self._context = context
        self._node = context.node
        self._runner = runner
        self._datapath = datapath
        self._on_change = on_change
        #: Returns the other hosts that own addresses, and so are expected to return.
        self.list_owners = list_owners
        #: The hosts that are probed when their router stops.
        self.followed: Set[PeerName] = frozenset()
        #: The hosts that cannot return, because they are no longer members.
        self.revoked: Set[PeerName] = frozenset()
        self.outages = OutageHistory(list_owners)
        self._outages_seen: object = None
        self._source = None if context.options.host == "::" else context.options.host
        self._redialer = Redialer(
            list_addresses=self._node.list_redial_addresses, accepts=self._accepts, redial=self._redial
        )
        self._core = Reachability(self._node, self._read, random.Random())
        self._node.open_channel(witnesses.CHANNEL, self._core.witnesses)
        #: The hosts that cannot be reached.
        self.silent: frozenset[PeerName] = frozenset()
        self._connections: dict[PeerName, LocalConnection] = {}
        self._version = -1
        self._tasks = Tasks("cannot probe a disconnected host")
        self._probes: dict[PeerName, asyncio.Task[None]] = {}
        self._timer = Timer("reachability check", self._check)
        self._is_stopped = False

    def watch(self) -> None:
        """Follow changes of the connections. Call this after each event."""
        if self._is_stopped or self._version == self._node.local_peer.version:
            return
        if self._version < 0:  # after a start, only the stored ring shows the size of the mesh
            self._node.expect_hosts(len({self._context.name, *self.list_owners()}))
        self._version = self._node.local_peer.version
        before = self._connections
        self._connections = {entry.remote: entry for entry in self._node.connections()}
        for name in self._probes.keys() & self._connections.keys():
            self._probes.pop(name).cancel()
        for name in (before.keys() & self.followed) - self._connections.keys() - self.silent:
            self._probes[name] = self._tasks.start(self._probe(before[name]))
        self._start_timer()

    def stop(self) -> None:
        self._is_stopped = True
        self._redialer.stop()
        self._timer.cancel()
        self._tasks.cancel()

    def _start_timer(self) -> None:
        if self._timer.due is None:
            self._timer.start(0)

    def _read(self, names: Set[PeerName]) -> Iterator[Sample]:
        now = asyncio.get_running_loop().time()
        sleeves = self._datapath.connections.sleeve.overlays
        for name in names:
            connection = self._connections.get(name)
            if connection and (silence := self._runner.silence(connection.conn_id)):
                sleeve = sleeves.get(connection.conn_id)
                echo_age_s = sleeve.echo_age_s(now) if sleeve else None
                is_asked = sleeve is not None and sleeve.is_redial_requested(now)
                yield Sample(
                    name,
                    silence.seconds,
                    silence.unanswered,
                    silence.round_trip_s,
                    echo_age_s,
                    is_delayed=is_asked or silence.backoff_s >= LONG_STALL_S,
                )

    def _check(self) -> None:
        overlays = self._datapath.connections
        echo, bypass, delay_s = self._core.check(asyncio.get_running_loop().time())
        if delay_s is not None:
            self._timer.start(delay_s)
        self._report()
        self._record_outages()
        self._redial_stalled()
        for connection in filter(None, map(self._connections.get, echo)):
            overlays.sleeve.drive(connection.conn_id, SleeveConnection.request_echo)
            if connection.remote in self._core.delayed and not connection.outbound:
                overlays.sleeve.drive(connection.conn_id, SleeveConnection.request_redial)
        if not (stalled := frozenset(self._core.stalled)):
            return
        for connection in filter(None, map(self._connections.get, stalled)):
            if connection.remote in bypass or self._node.has_closed(connection.conn_id):
                overlays.kernel.stop_forwarding(connection.conn_id)  # or VXLAN would outlive the connection
            if connection.remote in bypass:
                failure = Failure("no response, although other peers reach the host", FailureCode.TIMEOUT)
                self._runner.close_connection(connection.conn_id, failure)
        self._runner.end_lost_connections(stalled)
        self._context.pump.run()

    def _report(self) -> None:
        before = self.silent
        self.silent = self._core.unreachable
        if self.silent != before:
            self._on_change(self.silent)
        if lost := self.silent - before:
            hosts = ", ".join(
                f"{format_peer_name(name)}({self._node.nickname_of(name)})" for name in sorted(lost)
            )
            log.info("no response for 2 s: forgetting the MAC addresses of containers on %s", hosts)
            self._datapath.forget_all_macs(lost)

    def _record_outages(self) -> None:
        state = (self._node.topology_changes, self.silent)
        if state != self._outages_seen:
            self._outages_seen = state
            _, *others = self._node.peers()
            self.outages.update(others, self.silent, self._context.clock())

    def _redial_stalled(self) -> None:
        stalled = list(filter(None, map(self._connections.get, self._core.stalled)))
        silences = {entry.conn_id: self._runner.silence(entry.conn_id) for entry in stalled}
        self._redialer.update(
            {conn_id: silence.seconds for conn_id, silence in silences.items() if silence},
            unreachable={entry.conn_id for entry in stalled if entry.remote in self.silent},
            delayed={entry.conn_id for entry in map(self._connections.get, self._core.delayed) if entry},
        )

    async def _accepts(self, address: str) -> bool:
        host, port = split_host_port(address)
        return await accepts(host, int(port), source=self._source)

    def _redial(self, conn_id: int, address: str) -> None:
        log.info("the connection to %s has stalled, but the host accepts new ones: dialling again", address)
        self._node.redial(conn_id, address)
        self._context.pump.run()

    async def _probe(self, connection: LocalConnection) -> None:
        options = self._context.options
        host, port = split_host_port(connection.address)
        mesh_port = int(port) if connection.outbound else options.port
        if await goes_down(host, mesh_port, source=self._source, within_s=RESTART_S):
            self._core.report_down(connection.remote, asyncio.get_running_loop().time())
            self._report()
            self._start_timer()
        del self._probes[connection.remote]
