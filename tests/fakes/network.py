"""Many mesh nodes in one process, on a simulated network with a simulated clock.

All randomness comes from the seed. Messages on one connection stay in order, as in TCP.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from tests.fakes.gossip import FakeWordChannel
from tests.fakes.mesh_nodes import PORT, features_of, peer_name
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.events import CloseConnection, DataPending, Dial, PeersForgotten, RoutesChanged
from weave_cli.router.mesh.gossip import Channel
from weave_cli.router.mesh.node import MeshNode

START = 1_000_000.0
#: Keeps a timer from firing just before its time on a clock with an offset.
_ROUNDING_S = 1e-6


@dataclass(eq=False)
class ConnectionEnd:
    """One end of a connection, which belongs to one run of a station's router."""

    conn_id: int
    station: Station
    node: MeshNode
    address: str
    outbound: bool
    secret: int
    delay_s: float
    is_open: bool = True
    is_added: bool = False
    free_at: float = 0.0
    other: ConnectionEnd = field(init=False)
    features: Mapping[str, str] = field(default_factory=dict)


@dataclass(eq=False)
class Station:
    """A simulated host, which outlives restarts of its router."""

    number: int
    ip: str
    node: MeshNode
    uid: int
    words: FakeWordChannel
    channel: Channel
    channel_name: str
    is_up: bool = True
    #: A second address, from which it also dials the second addresses of other hosts.
    public_ip: str = ""
    wake_at: float = float("inf")
    ends: dict[int, ConnectionEnd] = field(default_factory=dict)
    forgotten: list[PeerName] = field(default_factory=list)
    #: The routes of frames as the data path would have them: as of the last RoutesChanged.
    reported_routes: object = None

    def compute_routes(self) -> object:
        node = self.node
        return dict(node.frame_routes), {name: node.frame_broadcast(name) for name in node.frame_routes}

    @property
    def name(self) -> PeerName:
        return peer_name(self.number)

    @property
    def neighbours(self) -> set[int]:
        """Numbers of the stations with an established connection to this one."""
        return {view.remote - peer_name(0) for view in self.node.connections() if view.established}


class FakeNetwork:
    """The stations, their connections, and the clock."""

    def __init__(
        self, seed: int, *, delay_s: float = 0.002, overlay_s: float = 0.05, discovery: bool = True
    ) -> None:
        self.rng = random.Random(seed)
        self.now = START
        self.delay_s = delay_s
        #: Maximum factor by which one connection is slower than another, which reorders their messages.
        self.spread = 1.0
        self.overlay_s = overlay_s
        self.discovery = discovery
        self.connection_limit = 0
        self.short_ids = 4096
        #: Creates a station's node from its number and the arguments of MeshNode.
        self.make_node: Callable[..., MeshNode] = lambda number, **options: MeshNode(**options)
        self.stations: dict[int, Station] = {}
        #: Addresses with port at which new connections are refused.
        self.blocked: set[str] = set()
        #: How far each station's clock is ahead. Change it only while the router is stopped.
        self.clock_offsets: dict[int, float] = {}
        self.records_routes = False
        self.messages = 0
        self._group: dict[int, int] = {}
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._order = itertools.count()
        self._ids = itertools.count(1)

    # Actions of tests

    def add(self, count: int, *, channel_name: str = "words") -> list[Station]:
        """Start stations with the next numbers, from 1; each opens one channel."""
        added = []
        for number in range(len(self.stations) + 1, len(self.stations) + count + 1):
            uid, node, words, channel = self._new_node(number, channel_name)
            ip = f"10.0.{number // 250}.{number % 250 + 1}"
            self.stations[number] = Station(number, ip, node, uid, words, channel, channel_name)
            added.append(self.stations[number])
            self.drain(added[-1])
        return added

    def connect(self, number: int, *others: int) -> None:
        """Run `weave connect` on one station, with the addresses of the others and no port."""
        station = self.stations[number]
        targets = [DirectTarget(f"host{other}", self.stations[other].ip) for other in others]
        station.node.connect(targets, replace=False, now=self.time_at(number))
        self.drain(station)

    def partition(self, *groups: Sequence[int]) -> None:
        """Separate the groups; connections between them end within a second."""
        self._group = {number: index for index, group in enumerate(groups) for number in group}
        for end in self._open_ends():
            if not self._can_reach(end.station, end.other.station):
                self._later(self.rng.uniform(0, 1), self._lose(end, "read timed out"))

    def heal(self) -> None:
        """End the partition; routers notice when they next dial."""
        self._group = {}

    def cut(self, first: int, second: int) -> None:
        """End the connection between two stations; the first sees it at once, the second a little later."""
        for end in self._open_ends():
            if (end.station.number, end.other.station.number) == (first, second):
                self._close(end, "cut", notify_node=True)

    def stop(self, number: int) -> None:
        """Kill a station's router, which ends its connections."""
        station = self.stations[number]
        station.is_up = False
        for end in list(station.ends.values()):
            self._close(end, "stopped", notify_node=False)

    def restart(self, number: int) -> None:
        """Start a router with the same name, a new UID and no state."""
        if self.stations[number].is_up:
            self.stop(number)
        station = self.stations[number]
        station.uid, station.node, station.words, station.channel = self._new_node(
            number, station.channel_name
        )
        station.is_up = True
        station.wake_at = float("inf")
        self.drain(station)

    def time_at(self, number: int) -> float:
        """The time on a station's clock."""
        return self.now + self.clock_offsets.get(number, 0)

    def run_for(self, seconds: float) -> None:
        self.run_until(lambda: False, seconds)

    def run_until(self, condition: Callable[[], bool], limit_s: float, every_s: float = 0.1) -> bool:
        """Run until the condition holds, polling it every `every_s`; False on timeout."""
        limit = self.now + limit_s
        while not condition():
            if self.now >= limit:
                return False
            self._run_to(min(self.now + every_s, limit))
        return True

    def is_full_mesh(self) -> bool:
        """True when every running station has an established connection to every other."""
        up = {number for number, station in self.stations.items() if station.is_up}
        return all(self.stations[number].neighbours == up - {number} for number in up)

    def agrees_on_topology(self) -> bool:
        """True when all running stations hold the same description of every peer."""
        tables = [
            {(peer.name, peer.uid, peer.version, frozenset(peer.links)) for peer in station.node.peers()}
            for station in self.stations.values()
            if station.is_up
        ]
        return all(table == tables[0] for table in tables)

    def drain(self, station: Station) -> None:
        """Process a node's events. Call this after every call to the node."""
        node = station.node
        while (event := node.next_event()) is not None:
            if isinstance(event, Dial):
                self._later(self.delay_s, self._arrive(station, node, event.address))
            elif isinstance(event, DataPending):
                self._later(0, self._pull(station, event.conn_id))
            elif isinstance(event, CloseConnection):
                if event.conn_id in station.ends:
                    self._close(station.ends[event.conn_id], event.failure.message, notify_node=False)
            elif isinstance(event, PeersForgotten):
                station.forgotten += sorted(event.names)
            elif isinstance(event, RoutesChanged) and self.records_routes:
                station.reported_routes = station.compute_routes()
        wake = self.next_wake(station)
        if offset := self.clock_offsets.get(station.number):
            wake += _ROUNDING_S - offset
        wake = max(wake, self.now)
        if wake < station.wake_at:
            station.wake_at = wake
            self._later(wake - self.now, self._wake(station, node, wake))

    # Hooks for subclasses that simulate more than the mesh

    def next_wake(self, station: Station) -> float:
        return station.node.next_wake()

    def on_wake(self, station: Station) -> None:
        station.node.on_wake(self.time_at(station.number))

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        """Called for every message that a station sends."""

    # Internals

    def _new_node(self, number: int, channel_name: str) -> tuple[int, MeshNode, FakeWordChannel, Channel]:
        uid = self.rng.getrandbits(64)
        node = self.make_node(
            number,
            name=peer_name(number),
            nickname=f"host{number}",
            uid=uid,
            short_id=self.rng.randrange(self.short_ids),
            port=PORT,
            discovery=self.discovery,
            connection_limit=self.connection_limit,
            rng=random.Random(self.rng.random()),
            now=self.time_at(number),
        )
        words = FakeWordChannel()
        node.open_channel(channel_name, words)
        return uid, node, words, words.channel

    def _run_to(self, time: float) -> None:
        while self._queue and self._queue[0][0] <= time:
            self.now, _, action = heapq.heappop(self._queue)
            action()
        self.now = time

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (self.now + delay_s, next(self._order), action))

    def _wake(self, station: Station, node: MeshNode, wake: float) -> Callable[[], None]:
        def action() -> None:
            if station.node is node and station.is_up and station.wake_at == wake:
                station.wake_at = float("inf")
                self.on_wake(station)
                self.drain(station)

        return action

    def _arrive(self, station: Station, node: MeshNode, address: str) -> Callable[[], None]:
        """Complete or refuse a dial."""

        def action() -> None:
            if station.node is not node or not station.is_up:
                return
            listeners = [
                s
                for s in self.stations.values()
                if address in (f"{s.ip}:{PORT}", f"{s.public_ip}:{PORT}") and s.is_up
            ]
            if not listeners or address in self.blocked or not self._can_reach(station, listeners[0]):
                station.node.dial_failed(
                    address,
                    Failure("connection refused", FailureCode.CONNECTION_REFUSED),
                    self.time_at(station.number),
                )
                self.drain(station)
                return
            self._join(station, listeners[0], address)

        return action

    def _join(self, caller: Station, listener: Station, address: str) -> None:
        source = caller.ip if address == f"{listener.ip}:{PORT}" else caller.public_ip
        ephemeral = f"{source}:{self.rng.randrange(20000, 60000)}"
        delay_s = self.delay_s * self.rng.uniform(1, self.spread)
        ends = [
            ConnectionEnd(
                next(self._ids),
                station,
                station.node,
                remote,
                station is caller,
                self.rng.getrandbits(64),
                delay_s,
            )
            for station, remote in ((caller, address), (listener, ephemeral))
        ]
        ends[0].other, ends[1].other = ends[1], ends[0]
        for end in ends:
            end.station.ends[end.conn_id] = end
            end.features = end.node.connection_features(
                address if end.outbound else None, self.time_at(end.station.number)
            )
            # Both have sent their features, which take a different time in each direction.
            end.free_at = self.now + self.rng.uniform(1, 2) * delay_s
            self._later(end.free_at - self.now, self._introduce(end))

    def _introduce(self, end: ConnectionEnd) -> Callable[[], None]:
        def action() -> None:
            if not end.is_open:
                return
            other = end.other.station
            features = features_of(
                other.name,
                other.uid,
                nickname=f"host{other.number}",
                short_id=other.node.local_peer.short_id,
                extra={**other.node.features(), **end.other.features},
            )
            try:
                end.node.check_introduction(features, end.address, end.outbound)
            except RemoteProtocolError as error:
                self._close(end, str(error), notify_node=False)
                if end.outbound:
                    end.node.dial_failed(
                        end.address, Failure.from_error(error), self.time_at(end.station.number)
                    )
                self.drain(end.station)
                return
            end.is_added = True
            end.node.add_connection(
                end.conn_id,
                features,
                address=end.address,
                outbound=end.outbound,
                connection_uid=end.secret ^ end.other.secret,
                now=self.time_at(end.station.number),
                sent=end.features,
            )
            self.drain(end.station)
            if end.other.is_added:
                for half in (end, end.other):
                    self._later(self.overlay_s * self.rng.uniform(1, 2), self._establish(half))

        return action

    def _establish(self, end: ConnectionEnd) -> Callable[[], None]:
        def action() -> None:
            if end.is_open:
                end.node.connection_established(end.conn_id, self.time_at(end.station.number))
                self.drain(end.station)

        return action

    def _pull(self, station: Station, conn_id: int) -> Callable[[], None]:
        def action() -> None:
            end = station.ends.get(conn_id)
            if end is None:
                return
            for tag, payload in end.node.send_pending(conn_id, self.time_at(station.number)):
                self.messages += 1
                self.on_message(station, tag, payload)
                other = end.other
                other.free_at = max(other.free_at, self.now + end.delay_s * self.rng.uniform(1, 2))
                self._later(other.free_at - self.now, self._deliver(other, tag, payload))

        return action

    def _deliver(self, end: ConnectionEnd, tag: int, payload: bytes) -> Callable[[], None]:
        def action() -> None:
            if end.is_open and self._can_reach(end.station, end.other.station):
                end.node.receive(end.conn_id, tag, payload, self.time_at(end.station.number))
                self.drain(end.station)

        return action

    def _close(self, end: ConnectionEnd, reason: str, *, notify_node: bool) -> None:
        if not end.is_open:
            return
        end.is_open = False
        del end.station.ends[end.conn_id]
        self._later(self.delay_s, self._lose(end.other, f"closed by the other end: {reason}"))
        if notify_node:
            self._report_end(end, reason)

    def _lose(self, end: ConnectionEnd, reason: str) -> Callable[[], None]:
        return lambda: self._close(end, reason, notify_node=True)

    def _report_end(self, end: ConnectionEnd, reason: str) -> None:
        if end.is_added:
            end.node.connection_ended(end.conn_id, Failure(reason), self.time_at(end.station.number))
        elif end.outbound:
            end.node.dial_failed(end.address, Failure(reason), self.time_at(end.station.number))
        self.drain(end.station)

    def _open_ends(self) -> list[ConnectionEnd]:
        return [end for station in self.stations.values() for end in station.ends.values()]

    def _can_reach(self, first: Station, second: Station) -> bool:
        return self._group.get(first.number, 0) == self._group.get(second.number, 0)
