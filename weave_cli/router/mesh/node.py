"""A mesh node without I/O: admits connections, passes on their messages, and says which addresses to dial.

The runtime owns the sockets and the clock. It reports what happened (`add_connection`, `receive`,
`connection_ended`, `dial_failed`, ...), acts on `next_event`, sends what `send_pending` returns, and calls
`on_wake` at `next_wake`. Times are seconds of the steady clock.
"""

from __future__ import annotations

import logging
import random
import re
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.connection_failures import (
    CLOCK_SKEW_LIMIT_S,
    INCOMPATIBILITIES,
    SELF_CONNECTION,
    Failure,
    FailureCode,
    PeerRejectedError,
)
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.host_port import host_of
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.router.mesh import topology
from weave_cli.router.mesh.channels import GOSSIP_INTERVAL_S, Channels
from weave_cli.router.mesh.dialling.candidates import FOREIGN_ROUTER, Candidates, MemberAddresses
from weave_cli.router.mesh.dialling.connection_maker import ConnectionMaker
from weave_cli.router.mesh.dialling.schedule import DirectTarget, TargetStatus
from weave_cli.router.mesh.digests import DIGESTS_FEATURE
from weave_cli.router.mesh.events import CloseConnection, DataPending, Dial, MeshEvent
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.membership import Membership
from weave_cli.router.mesh.name_conflicts import read_since
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Peer, PeerTable
from weave_cli.router.mesh.rejections import PROBATION_S, Rejections, explain_address_conflict
from weave_cli.router.mesh.routes import Routes
from weave_cli.router.mesh.topology import are_well_connected, sends_to_all, topology_features
from weave_cli.router.wire.intro import Features

_log = logging.getLogger(__name__)

#: Feature with the sender's `ip:port` in the address family that the connection does not use.
OTHER_ADDRESS_FEATURE = "OtherAddress"
#: Feature with the sender's `ip:port` that its routes choose for packets to the receiver.
SOURCE_ADDRESS_FEATURE = "SourceAddress"
#: `true` if the sender dialled an address that its user specified, otherwise `false`.
_NAMED_FEATURE = "Named"
#: The UID of the stalled connection that the sender has dialled this one to replace, otherwise `none`.
_REPLACES_FEATURE = "Replaces"
#: The sender's time in Unix seconds.
_CLOCK_FEATURE = "Clock"
#: `true` if the sender implements docs/protocol/merging.md.
MERGING_FEATURE = "Merging"

_REPLACED = Failure("it had stalled, and a new connection replaces it")


def is_too_old(features: Mapping[str, str]) -> bool:
    """Whether the peer is one of our routers from before MIN_RELEASE. Go routers have neither feature."""
    return sends_to_all(features) and _REPLACES_FEATURE not in features


class MeshNode:
    """One router's part of the mesh. `port` is the default for addresses without one."""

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
        to_unix: ToUnix = same_time,
    ) -> None:
        us = Peer(name=name, nickname=nickname, uid=uid, short_id=short_id)
        self._peers = PeerTable(us)
        self._local_peer = LocalPeer(us, self._peers, connection_limit=connection_limit, rng=rng)
        self._routes = Routes(us.name, self._peers)
        self._to_unix = to_unix
        self._channels = Channels(self._local_peer, self._routes, rng)
        self.rejections = Rejections(self._peers.__contains__)
        self._maker = ConnectionMaker(
            self._local_peer, self._peers, self.rejections, port=port, discovery=discovery, rng=rng
        )
        self._schedule = self._maker.schedule
        self.direct = self._maker.direct
        self._events: deque[MeshEvent] = deque()
        self._membership = Membership(
            self._local_peer,
            self._peers,
            self._routes,
            self._channels,
            self._maker,
            self.rejections,
            rng,
            self._events.append,
        )
        #: Peers whose connection has ended, and may have lost messages, while others still reach them.
        self._interrupted: set[PeerName] = set()
        # Randomized, so that routers that start together do not gossip at the same time.
        self._next_gossip = now + rng.uniform(0, GOSSIP_INTERVAL_S)

    def open_channel(self, name: str, gossiper: Gossiper) -> None:
        """Register `gossiper` for a channel's messages, and give it the Channel to send with."""
        self._channels.open(name, gossiper)

    # Connections

    def features(self) -> Mapping[str, str]:
        """Features to announce (docs/protocol/mesh.md#features)."""
        link_count = len(self._local_peer.peer.links)
        return {**topology_features(link_count), MERGING_FEATURE: "true", DIGESTS_FEATURE: "true"}

    def connection_features(self, dialled: str | None, now: float) -> Mapping[str, str]:
        """Additional features for one connection; `dialled` is its address if it is outbound."""
        is_user_specified = dialled in self.direct.addresses()
        replaced = (str(old.uid) for old in self._local_peer.connections if old.redialled_at == dialled)
        return {
            _NAMED_FEATURE: "true" if is_user_specified else "false",
            _REPLACES_FEATURE: next(replaced, "none"),
            _CLOCK_FEATURE: str(int(self._to_unix(now))),
        }

    def check_introduction(self, features: Features, address: str, outbound: bool) -> None:
        """Raise RemoteProtocolError if the peer must be rejected (docs/protocol/mesh.md#features)."""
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
                self._schedule.give_up(address, ours.name if is_ourself else None, failure)
            raise PeerRejectedError(failure)
        if features.name == UNKNOWN_PEER:
            raise RemoteProtocolError(f"{format_peer_name(UNKNOWN_PEER)} cannot be the name of a peer")
        if outbound and features.name not in self._peers and not self._maker.accepts(address, features):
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
        """Add an introduced connection, before any `receive`. May emit CloseConnection for it or a duplicate.

        `address` is the dialled address, or the remote `ip:port` of an inbound connection. `is_old_silent`
        means that an existing connection to the peer is unresponsive. `sent` is what `connection_features`
        returned for this connection.
        """
        both_ends = (sent or {}, features.extra)
        named = [end.get(_NAMED_FEATURE) for end in both_ends]
        replaced = [end.get(_REPLACES_FEATURE) for end in both_ends]
        if (old := self._local_peer.connection_to(features.name)) and None not in replaced:
            # The ends recover from a stall at different times. If they disagreed, both connections would end.
            is_old_silent |= str(old.uid) in replaced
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
            can_merge=features.extra.get(MERGING_FEATURE) == "true",
            accepts_digests=features.extra.get(DIGESTS_FEATURE) == "true",
            name_since=read_since(features.extra),
            other_address=features.extra.get(OTHER_ADDRESS_FEATURE, ""),
            source_address=features.extra.get(SOURCE_ADDRESS_FEATURE, ""),
            is_user_specified=None if None in named else "true" in named,
            clock_skew_s=int(clock) - int(self._to_unix(now)) if re.fullmatch("[0-9]{1,12}", clock) else 0,
            introduced_at=now,
        )
        try:
            self.check_introduction(features, address, outbound)
            self._admit(candidate, features, now, is_old_silent=is_old_silent)
        except RemoteProtocolError as error:
            failure = Failure.from_error(error)
            self._events.append(CloseConnection(conn_id, failure))
            if outbound:
                self._schedule.refused(address, features.name, failure, now)
                self._maker.refresh(now)
        self._do_due_work(now)

    def _admit(
        self, candidate: LocalConnection, features: Features, now: float, *, is_old_silent: bool
    ) -> None:
        """Add the connection, and send the complete state of all channels if the peer may lack some of it."""
        described = Peer(
            name=features.name, nickname=features.nickname, uid=features.uid, short_id=features.short_id
        )
        if old := self._local_peer.connection_to(features.name):
            self._resolve_duplicate(old, candidate, described, now, is_old_silent=is_old_silent)
        elif error := self._local_peer.limit_error():
            raise RemoteProtocolError(error)
        known = self._peers.get(features.name)
        is_undescribed = known is None or known.uid == 0
        has_restarted = known is not None and known.uid not in (0, features.uid)
        needs_state = is_undescribed or has_restarted or is_old_silent or self._may_lag(features.name, now)
        self._interrupted.discard(features.name)
        is_reached = not has_restarted and features.name in self._routes.gossip.unicast
        candidate.only_shortens_routes = is_reached and are_well_connected(
            self._local_peer.peer, features.extra
        )
        if is_undescribed:
            self._peers.put(described)
            self._membership.check_short_ids((described.name,), now)
        self._local_peer.add(candidate)
        if candidate.outbound:
            self._schedule.connected(candidate.address, candidate.remote, now)
        self._membership.connection_changed(candidate, now, is_new_peer=not is_reached)
        if needs_state:
            # A peer that gossip already reaches gets topology updates anyway. Sending the whole topology on
            # each new connection would be most of the traffic while a mesh forms.
            without = {topology.CHANNEL} if is_reached else frozenset[str]()
            self._channels.send_complete_states(candidate, now, without=without)

    def _may_lag(self, peer: PeerName, now: float) -> bool:
        """Whether a known peer may lack some of our gossip, although it has not restarted."""
        was_unreachable = peer not in self._routes.frames.unicast
        # Our state also shows at once whether the cause of the rejection remains.
        was_rejected = self.rejections.is_recent(peer, now)
        return was_unreachable or was_rejected or peer in self._interrupted

    def _resolve_duplicate(
        self, old: LocalConnection, new: LocalConnection, remote: Peer, now: float, *, is_old_silent: bool
    ) -> None:
        """Close the old one, or raise for the new one (docs/protocol/mesh.md#duplicate-connections)."""
        reason = f"Multiple connections to {remote} added to {self._local_peer.peer}"
        has_restarted = new.remote_uid != old.remote_uid
        if is_old_silent or has_restarted or new.rank < old.rank:
            self._close(old, _REPLACED if is_old_silent else Failure(reason), now)
            return
        if new.rank == old.rank:  # the ends could not agree on one, so both are closed
            self._close(old, Failure(reason), now)
            self._membership.collect(now)
        raise RemoteProtocolError(reason)

    def connection_established(self, conn_id: int, now: float) -> None:
        """Record that one of the connection's overlays works in both directions."""
        connection = self._local_peer.connection(conn_id)
        if connection is not None and not connection.established:
            self._local_peer.establish(connection)
            self._membership.connection_changed(connection, now)
        self._do_due_work(now)

    def receive(self, conn_id: int, tag: int, payload: bytes, now: float) -> None:
        """Handle a GOSSIP, UNICAST or BROADCAST message. An invalid one closes the connection."""
        connection = self._local_peer.connection(conn_id)
        if connection is None:
            return
        try:
            self._channels.receive(tag, payload, now)
        except RemoteProtocolError as error:
            _log.warning("Invalid message from %s: %s", format_peer_name(connection.remote), error)
            self._close(connection, Failure.from_error(error), now)
            self._membership.collect(now)
        self._do_due_work(now)

    def connection_ended(self, conn_id: int, failure: Failure, now: float) -> None:
        """Remove a connection that has ended; unknown ones are ignored."""
        connection = self._local_peer.connection(conn_id)
        if connection is not None:
            self._remove(connection, self._find_cause(connection, now) or failure, now)
            self._membership.collect(now)
        self._do_due_work(now)

    def _find_cause(self, connection: LocalConnection, now: float) -> Failure | None:
        """Why the peer has probably closed a connection that has only just begun."""
        if now - connection.introduced_at >= PROBATION_S:
            return None
        # Only the receiver of DNS entries checks the clocks, and it closes without giving a reason.
        if abs(connection.clock_skew_s) > CLOCK_SKEW_LIMIT_S:
            return Failure.clock_skew(connection.clock_skew_s)
        return self.rejections.find_explanation(connection.remote, connection.introduced_at)

    def _close(self, connection: LocalConnection, failure: Failure, now: float) -> None:
        must_rejoin = failure.code is FailureCode.ADDRESS_CONFLICT
        explanation = explain_address_conflict(self._local_peer.name, now) if must_rejoin else b""
        self._events.append(CloseConnection(connection.conn_id, failure, explanation))
        self._remove(connection, failure, now)

    def _remove(self, connection: LocalConnection, failure: Failure, now: float) -> None:
        self._local_peer.remove(connection)
        if connection.established:
            self._interrupted = {name for name in self._interrupted if name in self._peers}
            self._interrupted.add(connection.remote)
        if connection.outbound:
            self._schedule.ended(connection.address, failure, now, was_established=connection.established)
        self._membership.topology_changed(now)
        if failure.code in INCOMPATIBILITIES:
            self.rejections.add(connection.remote, host_of(connection.address), failure, now)
        self._membership.updates.announce_loss(now)

    def send_pending(
        self, conn_id: int, now: float, withheld: Container[str] = ()
    ) -> list[tuple[int, bytes]]:
        """Take a connection's pending messages as (tag, payload), except those of `withheld` channels."""
        connection = self._local_peer.connection(conn_id)
        return [] if connection is None else connection.outbox.take(now, withheld)

    # Targets

    def connect(self, targets: Sequence[DirectTarget], *, replace: bool, now: float) -> None:
        """Add direct targets, or replace the current ones with them."""
        self.direct.add(targets, replace=replace, now=now)
        self._targets_changed(now)

    def retry(self, now: float) -> None:
        """Dial all unconnected direct targets now."""
        self._schedule.try_now(self.direct.addresses(), now)
        self._targets_changed(now)

    def forget(self, texts: Iterable[str], now: float) -> None:
        """Remove direct targets by the text given to `connect`; unknown ones are ignored."""
        self.direct.forget(texts)
        self._targets_changed(now)

    def update_addresses(self, targets: Iterable[DirectTarget], now: float) -> None:
        """Apply newly resolved addresses of direct targets; unknown ones are ignored."""
        for target in filter(self.direct.update_addresses, targets):
            _log.info("Peer %s now resolves to %s", target.text, " or ".join(target.addresses))
            self._maker.refresh(now)
        self._do_due_work(now)

    def fail_over(self, silent: frozenset[PeerName], now: float) -> None:
        """Dial these unresponsive neighbours at their addresses in the other address family."""
        self._maker.silent = silent
        self._targets_changed(now)

    def expect_hosts(self, count: int) -> None:
        """Record that the mesh has at least this many hosts, although they may be absent."""
        self._maker.expect_hosts(count)

    def list_redial_addresses(self, conn_id: int) -> list[str]:
        """The addresses that may be dialled beside a silent connection."""
        return self._maker.list_redial_addresses(conn_id)

    def redial(self, conn_id: int, address: str) -> None:
        """Dial a replacement for a connection, which stays open until the new one is introduced."""
        if connection := self._local_peer.connection(conn_id):
            connection.redialled_at = address
            self._events.append(Dial(address))

    def set_candidates(self, candidates: Candidates, now: float) -> None:
        if candidates != self._maker.candidates:
            self._maker.candidates = candidates
            self._maker.refresh(now)
        self._do_due_work(now)

    def set_members(self, members: MemberAddresses, now: float) -> None:
        """Dial these members while they are absent."""
        if members != self._maker.members:
            self._maker.members = members
            self._targets_changed(now)

    def find_expectation(self, address: str) -> Callable[[Features], bool] | None:
        """The check that the router at a candidate must pass; None for other addresses."""
        return self._maker.find_expectation(address)

    def dial_answered(self, address: str, round_trip_s: float) -> None:
        """Record that the TCP connection of a Dial is open."""
        self._schedule.accepted(address, round_trip_s)

    def dial_failed(self, address: str, failure: Failure, now: float) -> None:
        """Record that a Dial failed before `add_connection`."""
        # A member's password may yet be corrected, or its backup be restored at that address.
        is_final = failure.code in FOREIGN_ROUTER and not self._maker.is_sought(address)
        if is_final and self.find_expectation(address):
            self._schedule.give_up(address, None, failure)
        self._schedule.failed(address, failure, now)
        self._targets_changed(now)

    def _targets_changed(self, now: float) -> None:
        self._maker.refresh(now)
        self._do_due_work(now)

    # Time and events

    def next_event(self) -> MeshEvent | None:
        """The next event for the runtime, if any."""
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float:
        times = (self._next_gossip, self._membership.next_wake(), self._maker.next_wake())
        return min(time for time in times if time is not None)

    def on_wake(self, now: float) -> None:
        if now >= self._next_gossip:
            self._next_gossip = now + GOSSIP_INTERVAL_S
            self._membership.collect_if_requested(now)
            self._channels.gossip_complete_states(now)
        self._do_due_work(now)

    def _do_due_work(self, now: float) -> None:
        """Run due rate-limited work. Every public method that may schedule some ends with this."""
        self._membership.do_due_work(now)
        self._events.extend(Dial(address) for address in self._maker.evaluate(now))
        self._membership.report_routes(now)

    # Queries of the other subsystems

    @property
    def local_peer(self) -> Peer:
        return self._local_peer.peer

    def peers(self) -> tuple[Peer, ...]:
        """Every known peer: the local one first, then by name."""
        us = self._local_peer.name
        return tuple(sorted(self._peers, key=lambda peer: (peer.name != us, peer.name)))

    def connections(self) -> tuple[LocalConnection, ...]:
        """The local connections, oldest first."""
        return tuple(self._local_peer.connections)

    def is_neighbour_of(self, name: PeerName) -> bool:
        """Whether that peer's description, which may have been relayed, lists a connection to us."""
        peer = self._peers.get(name)
        return peer is not None and self._local_peer.name in peer.linked

    def has_closed(self, conn_id: int) -> bool:
        """Whether the remote no longer lists the connection, as opposed to not listing it yet."""
        connection = self._local_peer.connection(conn_id)
        if connection is None or self.is_neighbour_of(connection.remote):
            return False
        return connection.was_announced or not connection.only_shortens_routes

    def is_known(self, name: PeerName) -> bool:
        """Whether a peer is the local one or is in the topology."""
        return name in self._peers

    def nickname_of(self, name: PeerName) -> str:
        """The peer's nickname; empty if the peer is unknown."""
        peer = self._peers.get(name)
        return "" if peer is None else peer.nickname

    def uid_of(self, name: PeerName) -> int:
        """The peer's UID; 0 if the peer is unknown or has not been described yet."""
        peer = self._peers.get(name)
        return 0 if peer is None else peer.uid

    def count_peers(self) -> int:
        """The size of the mesh, including this host."""
        return len(self._peers)

    def map_uids(self) -> dict[PeerName, int]:
        """The UIDs of all peers that have been described."""
        return {peer.name: peer.uid for peer in self._peers if peer.uid}

    @property
    def topology_changes(self) -> int:
        """A counter that changes whenever any peer's description does."""
        return self._peers.changes

    @property
    def uid_changes(self) -> int:
        """A counter that changes whenever a peer joins, restarts or is forgotten."""
        return self._peers.uid_changes

    @property
    def frame_routes(self) -> Mapping[PeerName, PeerName]:
        """Next hops of frames by destination; UNKNOWN_PEER for the local peer."""
        return self._routes.frames.unicast

    def frame_broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a frame that `source` broadcast."""
        return self._routes.frames.broadcast(source)

    def targets(self) -> tuple[TargetStatus, ...]:
        """Addresses that are being dialled or waiting for an attempt, except candidates."""
        return tuple(
            target for target in self._schedule.statuses() if not self.find_expectation(target.address)
        )

    def count_hosts(self, texts: Iterable[str]) -> int:
        """Count the other hosts among these direct targets, as far as they are identified."""
        return self.direct.count_hosts(texts)
