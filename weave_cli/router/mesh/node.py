"""A mesh node without I/O: peers, routes, gossip and targets.

The runtime owns sockets and clock. It reports what happened (`add_connection`, `receive`, `connection_ended`,
`dial_failed`, ...), acts on `next_event`, sends what `send_pending` returns, and calls `on_wake` at
`next_wake`. Times are Unix time in seconds.
"""

from __future__ import annotations

import logging
import random
import re
from collections import deque
from collections.abc import Iterable, Mapping, Sequence

from weave_cli.base.connection_failures import (
    CLOCK_SKEW_LIMIT_S,
    INCOMPATIBILITIES,
    SELF_CONNECTION,
    Failure,
    FailureCode,
    PeerRejectedError,
)
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.net.addresses import split_host_port
from weave_cli.router.mesh import rejections, topology
from weave_cli.router.mesh.channels import GOSSIP_INTERVAL_S, Channels
from weave_cli.router.mesh.connection_maker import ConnectionMaker
from weave_cli.router.mesh.dial_schedule import DirectTarget, TargetStatus
from weave_cli.router.mesh.events import (
    CloseConnection,
    DataPending,
    Dial,
    MeshEvent,
    PeersForgotten,
    RoutesChanged,
)
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.name_conflicts import read_since
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Applied, Peer, PeerTable
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.mesh.routes import Routes
from weave_cli.router.mesh.topology import (
    TopologyChannel,
    TopologyUpdates,
    are_well_connected,
    sends_to_all,
    topology_features,
)
from weave_cli.router.wire.intro import Features

_log = logging.getLogger(__name__)

#: Feature with `ip:port` of a router in the address family that the connection does not have.
OTHER_ADDRESS_FEATURE = "OtherAddress"
#: `true` if the sender dialled an address that its user named, else `false`.
_NAMED_FEATURE = "Named"
#: The sender's time in Unix seconds.
_CLOCK_FEATURE = "Clock"

_COLLECT_GAP_S = 1.0
_ROUTES_GAP_S = 0.1
_ROUTES_GAP_PER_PEER_S = 0.005
#: The same for further connections between other peers, which only shorten routes, in large meshes.
_SHORTCUTS_GAP_PER_PEER_S = 0.025
_LARGE_MESH = 32


class MeshNode:
    """`port` is the default for addresses without one."""

    def __init__(
        self,
        *,
        name: PeerName,
        nickname: str,
        uid: int,
        short_id: int | None,
        port: int,
        discovery: bool,
        connection_limit: int,
        rng: random.Random,
        now: float,
    ) -> None:
        local_peer = Peer(name=name, nickname=nickname, uid=uid, short_id=short_id)
        self._peers = PeerTable(local_peer)
        self._local_peer = LocalPeer(local_peer, self._peers, connection_limit=connection_limit, rng=rng)
        self._routes = Routes(name, self._peers)
        self._channels = Channels(self._local_peer, self._routes, rng)
        self._maker = ConnectionMaker(self._local_peer, self._peers, port=port, discovery=discovery, rng=rng)
        self._events: deque[MeshEvent] = deque()
        self._topology = TopologyUpdates(
            self._local_peer, self._peers, self._routes, self._channels, rng, self._maker.pause_s
        )
        self._collection_limit = RateLimiter(_COLLECT_GAP_S)
        self._route_reports = RateLimiter(_ROUTES_GAP_S)
        self._shortcuts = RateLimiter(0.0)
        # spread out, for routers that start together
        self._next_gossip = now + rng.uniform(0, GOSSIP_INTERVAL_S)
        self._channels.open(
            topology.CHANNEL,
            TopologyChannel(self._local_peer, self._peers, self._on_applied, self._maker.pause_s),
        )
        self.rejections = rejections.Rejections(self.is_known)
        self._channels.open(rejections.CHANNEL, self.rejections)

    # Gossip channels

    def open_channel(self, name: str, gossiper: Gossiper) -> None:
        """Let `gossiper` receive the messages of a channel, and send through it."""
        self._channels.open(name, gossiper)

    def is_neighbour_of(self, name: PeerName) -> bool:
        """Whether that peer says that it is connected to us; the news may have come through others."""
        peer = self._peers.get(name)
        return peer is not None and self._local_peer.name in peer.linked

    def has_closed(self, conn_id: int) -> bool:
        """Whether the remote's description lacks the connection, and not because it is announced later."""
        connection = self._local_peer.connection(conn_id)
        if connection is None or self.is_neighbour_of(connection.remote):
            return False
        return connection.was_announced or not connection.is_shortcut

    def is_known(self, name: PeerName) -> bool:
        """True for ourselves and every peer in the topology."""
        return name in self._peers

    def nickname_of(self, name: PeerName) -> str:
        """The nickname of a known peer, an empty string for others."""
        peer = self._peers.get(name)
        return "" if peer is None else peer.nickname

    # Connections

    def features(self) -> Mapping[str, str]:
        """Features to announce (docs/protocol/mesh.md#features)."""
        return topology_features(len(self._local_peer.peer.links))

    def connection_features(self, dialled: str | None, now: float) -> Mapping[str, str]:
        """Further features for one connection; dialled: its address if it is outbound."""
        is_named = dialled is not None and self._maker.is_direct(dialled)
        return {_NAMED_FEATURE: "true" if is_named else "false", _CLOCK_FEATURE: str(int(now))}

    def check_introduction(self, features: Features, address: str, outbound: bool) -> None:
        """Raise RemoteProtocolError for a peer that must be refused (docs/protocol/mesh.md#features)."""
        ours = self._local_peer.peer
        if features.name == ours.name:
            failure = SELF_CONNECTION
            is_ourself = features.uid == ours.uid
            if not is_ourself:
                remote = f"{format_peer_name(features.name)}({features.nickname})"
                failure = Failure(
                    f'local "{ours}" and remote "{remote}" peer names collision', FailureCode.NAME_CONFLICT
                )
            if outbound:
                self._maker.give_up(address, ours.name if is_ourself else None, failure)
            raise PeerRejectedError(failure)
        if features.name == UNKNOWN_PEER:
            raise RemoteProtocolError(f"{format_peer_name(UNKNOWN_PEER)} cannot be the name of a peer")
        if outbound and features.name not in self._peers and not self._maker.is_direct(address):
            name = format_peer_name(features.name)
            raise RemoteProtocolError(f"Found unknown remote name: {name} at {address}")

    def add_connection(
        self,
        conn_id: int,
        features: Features,
        *,
        address: str,
        outbound: bool,
        connection_uid: int,
        now: float,
        is_old_silent: bool = False,
        sent: Mapping[str, str] | None = None,
    ) -> None:
        """Add a connection after its introduction; may produce CloseConnection for it or for a duplicate.

        `address` is the one that we dialled, or `ip:port` of an inbound connection's remote end. Must precede
        `receive`. `is_old_silent`: an earlier connection to the peer gets no response. `sent`: the result
        of `connection_features` for this connection.
        """
        named = [(sent or {}).get(_NAMED_FEATURE), features.extra.get(_NAMED_FEATURE)]
        clock = features.extra.get(_CLOCK_FEATURE, "")
        candidate = LocalConnection(
            conn_id=conn_id,
            remote=features.name,
            remote_uid=features.uid,
            address=address,
            outbound=outbound,
            uid=connection_uid,
            outbox=Outbox(self._local_peer.name, lambda: self._events.append(DataPending(conn_id))),
            sends_to_all=sends_to_all(features.extra),
            name_since=read_since(features.extra),
            other_address=features.extra.get(OTHER_ADDRESS_FEATURE, ""),
            is_named=None if None in named else "true" in named,
            clock_skew_s=int(clock) - int(now) if re.fullmatch("[0-9]{1,12}", clock) else 0,
            introduced_at=now,
        )
        try:
            self.check_introduction(features, address, outbound)
            self._admit(candidate, features, now, is_old_silent=is_old_silent)
        except RemoteProtocolError as error:
            failure = Failure.from_error(error)
            self._events.append(CloseConnection(conn_id, failure))
            if outbound:
                self._maker.refused(address, features.name, failure, now)
        self._do_due_work(now)

    def _admit(
        self, candidate: LocalConnection, features: Features, now: float, *, is_old_silent: bool
    ) -> None:
        described = Peer(
            name=features.name, nickname=features.nickname, uid=features.uid, short_id=features.short_id
        )
        decision = self._local_peer.decide(candidate, described, is_old_silent=is_old_silent)
        if decision.loser is not None:
            problem = f"Multiple connections to {described} added to {self._local_peer.peer}"
            self._close(decision.loser, Failure(problem), now)
        if decision.refusal is not None:
            if decision.loser is not None:
                self._collect(now)
            raise RemoteProtocolError(decision.refusal)
        known = self._peers.get(features.name)
        is_undescribed = known is None or known.uid == 0
        has_restarted = known is not None and known.uid not in (0, features.uid)
        needs_state = is_undescribed or has_restarted or features.name not in self._routes.unicast
        is_reached = not has_restarted and features.name in self._routes.unicast_all
        candidate.is_shortcut = is_reached and are_well_connected(self._local_peer.peer, features.extra)
        if is_undescribed:
            self._peers.put(described)
            self._check_short_ids((described.name,), now)
        self._local_peer.add(candidate)
        if candidate.outbound:
            self._maker.connected(candidate.address, candidate.remote, now)
        self._topology_changed(now)
        if candidate.is_shortcut:
            self._topology.announce_later(now)
        else:
            self._topology.announce(() if is_reached else {candidate.remote}, now)
        if needs_state:
            # A peer that gossip already reaches through others gets topology updates. Sending all of the
            # topology on each new connection would be most of the traffic while a mesh forms.
            without = {topology.CHANNEL} if is_reached else frozenset[str]()
            self._channels.send_complete_states(candidate, now, without=without)

    def connection_established(self, conn_id: int, now: float) -> None:
        """An overlay of the connection works in both directions."""
        connection = self._local_peer.connection(conn_id)
        if connection is not None and not connection.established:
            self._local_peer.establish(connection)
            self._topology_changed(now)
            if connection.is_shortcut:
                self._topology.announce_later(now)
            else:
                self._topology.announce((), now)
        self._do_due_work(now)

    def receive(self, conn_id: int, tag: int, payload: bytes, now: float) -> None:
        """Handle a message with tag 4, 5 or 6. An invalid one closes the connection and is not relayed."""
        connection = self._local_peer.connection(conn_id)
        if connection is None:
            return
        try:
            self._channels.receive(tag, payload, now)
        except RemoteProtocolError as error:
            _log.warning("Bad message from %s: %s", format_peer_name(connection.remote), error)
            self._close(connection, Failure.from_error(error), now)
            self._collect(now)
        self._do_due_work(now)

    def connection_ended(self, conn_id: int, failure: Failure | str, now: float) -> None:
        """The connection has ended or has to be closed; unknown ones are ignored."""
        failure = Failure.from_legacy_text(failure) if isinstance(failure, str) else failure
        connection = self._local_peer.connection(conn_id)
        if connection is not None:
            # Only the side that receives DNS entries checks the clocks, and it closes without a reason.
            is_brief = now - connection.introduced_at < rejections.PROBATION_S
            if is_brief and abs(connection.clock_skew_s) > CLOCK_SKEW_LIMIT_S:
                failure = Failure.clock_skew(connection.clock_skew_s)
            self._remove(connection, failure, now)
            self._collect(now)
        self._do_due_work(now)

    def _close(self, connection: LocalConnection, failure: Failure, now: float) -> None:
        self._events.append(CloseConnection(connection.conn_id, failure))
        self._remove(connection, failure, now)

    def _remove(self, connection: LocalConnection, failure: Failure, now: float) -> None:
        self._local_peer.remove(connection)
        if connection.outbound:
            self._maker.ended(connection.address, failure, now, was_established=connection.established)
        self._topology_changed(now)
        if failure.code in INCOMPATIBILITIES:
            self.rejections.add(connection.remote, split_host_port(connection.address)[0], failure, now)
        self._topology.announce_loss(now)

    def send_pending(self, conn_id: int, now: float) -> list[tuple[int, bytes]]:
        """Take all pending messages for a connection as (tag, payload)."""
        connection = self._local_peer.connection(conn_id)
        return [] if connection is None else connection.outbox.take(now)

    # Targets

    def connect(self, targets: Sequence[DirectTarget], *, replace: bool, now: float) -> None:
        """Add direct targets, or replace all of them by these."""
        self._maker.connect(targets, replace=replace, now=now)
        self._do_due_work(now)

    def retry(self, now: float) -> None:
        """Dial all direct targets now that have no connection."""
        self._maker.retry(now)
        self._do_due_work(now)

    def forget(self, texts: Iterable[str], now: float) -> None:
        """Remove direct targets by the text given to `connect`; unknown ones are ignored."""
        self._maker.forget(texts, now)
        self._do_due_work(now)

    def update_addresses(self, targets: Iterable[DirectTarget], now: float) -> None:
        """Use newly resolved addresses of direct targets; unknown ones are ignored."""
        for target in self._maker.update_addresses(targets, now):
            _log.info("Peer %s has the address %s now", target.text, " or ".join(target.addresses))
        self._do_due_work(now)

    def fail_over(self, silent: frozenset[PeerName], now: float) -> None:
        """These neighbours do not respond; their addresses in the other family are dialled."""
        self._maker.fail_over(silent, now)
        self._do_due_work(now)

    def dial_answered(self, address: str, round_trip_s: float) -> None:
        """The TCP connection of a Dial is open."""
        self._maker.dial_answered(address, round_trip_s)

    def dial_failed(self, address: str, failure: Failure | str, now: float) -> None:
        """A Dial failed before `add_connection`."""
        failure = Failure.from_legacy_text(failure) if isinstance(failure, str) else failure
        self._maker.dial_failed(address, failure, now)
        self._do_due_work(now)

    # Time and events

    def next_event(self) -> MeshEvent | None:
        """What the runtime has to do next; None for nothing."""
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float:
        moments = (
            self._next_gossip,
            self._topology.next_wake(),
            self._collection_limit.due,
            self._route_reports.due,
            self._shortcuts.due,
            self._maker.next_wake(),
        )
        return min(moment for moment in moments if moment is not None)

    def on_wake(self, now: float) -> None:
        if now >= self._next_gossip:
            self._next_gossip = now + GOSSIP_INTERVAL_S
            self._collect_first(now)
            self._channels.gossip_complete_states(now)
        self._do_due_work(now)

    def set_back(self, by_s: float) -> None:
        """The clock was set back by this many seconds; timers are moved accordingly."""
        self._next_gossip -= by_s
        for part in (
            self._topology,
            self._collection_limit,
            self._route_reports,
            self._shortcuts,
            self._maker,
            self.rejections,
        ):
            part.set_back(by_s)

    def _do_due_work(self, now: float) -> None:
        """Do rate-limited work that is due. Every public method that may request some ends with this."""
        if self._shortcuts.take(now):
            self._topology_changed(now)
        if self._collection_limit.take(now):
            self._collect(now)
        if (due := self._topology.next_wake()) is not None and due <= now:
            self._collect_first(now)
            self._topology.send(now)
        self._events.extend(Dial(address) for address in self._maker.evaluate(now))
        if self._route_reports.take(now):
            self._events.append(RoutesChanged())

    # Topology

    def _on_applied(self, applied: Applied, to_pass_on: frozenset[PeerName], now: float) -> None:
        if applied.stale_self is not None:
            self._local_peer.exceed_version(applied.stale_self)
            self._topology.announce((), now)
        self._check_short_ids(applied.improved, now)
        for connection in filter(None, map(self._local_peer.connection_to, applied.improved)):
            connection.was_announced |= self.is_neighbour_of(connection.remote)
        if to_pass_on and applied.has_only_shortcuts:
            self._topology.relay_later(to_pass_on, now)
        elif to_pass_on:
            self._topology.relay(to_pass_on, now)
        if not applied.has_only_shortcuts:
            if applied.improved:
                self._topology_changed(now)
            self._collection_limit.request(now)
        elif applied.improved:
            self._routes.invalidate()
            is_large = len(self._peers) >= _LARGE_MESH
            self._shortcuts.gap_s = _SHORTCUTS_GAP_PER_PEER_S * len(self._peers) * is_large
            self._shortcuts.request(now)

    def _topology_changed(self, now: float) -> None:
        self._routes.invalidate()
        self._route_reports.gap_s = max(_ROUTES_GAP_S, _ROUTES_GAP_PER_PEER_S * len(self._peers))
        self._route_reports.request(now)
        self.rejections.topology_changed(now)
        self._maker.refresh(now)

    def _check_short_ids(self, names: Iterable[PeerName], now: float) -> None:
        if self._local_peer.resolve_short_id_conflict(names):
            self._topology.announce((), now)

    def _collect_first(self, now: float) -> None:
        """Remove unreachable peers before gossiping: in a ring, news about them could circulate forever."""
        if self._collection_limit.take_early(now):
            self._collect(now)

    def _collect(self, now: float) -> None:
        lost = self._peers.collect()
        if not lost:
            return
        self._topology_changed(now)
        names = frozenset(peer.name for peer in lost)
        self.rejections.peers_forgotten(names, now)
        self._events.append(PeersForgotten(names))

    # Status

    @property
    def local_peer(self) -> Peer:
        return self._local_peer.peer

    def peers(self) -> tuple[Peer, ...]:
        """Every known peer with its connections: ourselves first, then by name."""
        us = self._local_peer.name
        return tuple(sorted(self._peers, key=lambda peer: (peer.name != us, peer.name)))

    def connections(self) -> tuple[LocalConnection, ...]:
        """Oldest first."""
        return tuple(self._local_peer.connections)

    def targets(self) -> tuple[TargetStatus, ...]:
        """Addresses that are waiting for an attempt or being dialled."""
        return self._maker.targets()

    def direct_targets(self) -> tuple[str, ...]:
        return self._maker.direct_targets()

    def unconnected_targets(self) -> tuple[str, ...]:
        """Direct targets without a connection, except ourselves."""
        return self._maker.unconnected_targets()

    def count_hosts(self, texts: Iterable[str]) -> int:
        """The number of other hosts among these direct targets, as far as known."""
        return self._maker.count_hosts(texts)

    @property
    def frame_routes(self) -> Mapping[PeerName, PeerName]:
        """Next hops of frames by destination; UNKNOWN_PEER for ourselves."""
        return self._routes.unicast

    def frame_broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a frame that `source` broadcast."""
        return self._routes.broadcast(source)
