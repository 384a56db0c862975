"""Connects TCP links, the mesh node and the data path by turning the events of each into calls.

Everything runs in the event loop's thread. After each event the pump commits the journal, then sends
responses and messages.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Container, Mapping
from typing import Final

from weave_cli.base.connection_failures import MIN_RELEASE, Failure, FailureCode
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.rate_limited_log import RateLimitedLog, message_kind
from weave_cli.host.system.tcp_info import Silence
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.datapath.control_messages import CONTROL_TAGS
from weave_cli.router.datapath.overlay.interface import choose_frame_key
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.mesh.events import CloseConnection, DataPending, Dial, PeersForgotten, RoutesChanged
from weave_cli.router.mesh.failure_detector import choose_idle_s, is_silent
from weave_cli.router.mesh.name_conflicts import EarlierConnection
from weave_cli.router.mesh.node import MeshNode, is_too_old
from weave_cli.router.mesh.rejections import explain_old_release
from weave_cli.router.mesh.topology import sends_to_all
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.peers.peer_contacts import PeerContacts
from weave_cli.router.peers.peer_link import Gate, Introduction, PeerLink
from weave_cli.router.peers.transport import Transport
from weave_cli.router.wire.connection import Introduced
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag

log = logging.getLogger(__name__)

#: A host that is down for days is dialled every few seconds.
_DIAL_LOG_INTERVAL_S: Final = 300.0
#: Weave Net 2.6 and later accept IPv6 connections, but their overlays support only IPv4.
_GO_WITHOUT_IPV6: Final = Failure(
    "the peer runs Weave Net, which has no IPv6 overlay: connect to its IPv4 address"
)
_TOO_OLD: Final = Failure(f"the peer runs a release of weave before {MIN_RELEASE}", FailureCode.OLD_RELEASE)


class MeshRunner:
    """Owns the links, and is the only caller of the mesh node's connection methods."""

    def __init__(
        self,
        node: MeshNode,
        overlays: OverlayConnections,
        *,
        introduction: Introduction,
        port: int,
        guard: NameGuard,
        contacts: PeerContacts,
        clock: Callable[[], float],
        pump: Callable[[], None],
        trusts: Callable[[str], bool],
        on_forgotten: Callable[[frozenset[PeerName]], None],
        on_ipv6: Callable[[], None],
    ) -> None:
        """Create the runner for a mesh node, with no links yet.

        trusts: whether frames to a remote address may be unencrypted. on_ipv6: called for each IPv6
        connection.
        """
        self._on_ipv6 = on_ipv6
        self._guard = guard
        self._contacts = contacts
        self._node = node
        self._overlays = overlays
        self._clock = clock
        self._pump = pump
        self._on_forgotten = on_forgotten
        self._trusts = trusts
        self._links: dict[int, PeerLink] = {}
        #: Links with data to send, in order, so that a response is sent before the broadcast after it.
        self._pending: dict[int, None] = {}
        self.transport = Transport(self, introduction, clock, port)
        #: None without encryption.
        self.gate: Gate | None = None
        self.terminations = 0
        self._is_pump_scheduled = False
        self._refusals = RateLimitedLog(log, logging.INFO)
        self._failed_dials = RateLimitedLog(log, logging.INFO, interval_s=_DIAL_LOG_INTERVAL_S)

    def set_gate(self, gate: Gate) -> None:
        """Admit only the connections that the gate accepts. Call this before the first one."""
        self.gate = gate

    # Link events

    def link_connected(self, link: PeerLink) -> None:
        self._node.dial_answered(link.address, (link.round_trip_us() or 0) / 1e6)
        link.is_expected = self._node.find_expectation(link.address)

    def link_features(self, link: PeerLink) -> Mapping[str, str]:
        return self._node.connection_features(link.address if link.outbound else None, self._clock())

    def link_introduced(self, link: PeerLink, introduced: Introduced) -> None:
        if self.gate is not None and not self.gate.admit(link, introduced):
            return
        now = self._clock()
        features = introduced.features
        try:
            self._guard.check(
                features,
                address=link.address,
                remote_ip=link.remote_ip,
                is_outbound=link.outbound,
                earlier=self._find_earlier(features),
                own_nickname=self._node.local_peer.nickname,
            )
        except RemoteProtocolError as error:
            link.close_soon(Failure.from_error(error))
            return
        try:
            self._node.check_introduction(features, link.address, link.outbound)
        except RemoteProtocolError as error:
            if features.name == self._node.local_peer.name:
                link.close_soon(Failure.from_error(error))
            else:
                # Close at once: the peer may be in another mesh, whose other hosts would soon dial us.
                link.close(Failure.from_error(error))
            return
        if is_too_old(features.extra):
            self._node.rejections.add(features.name, link.remote_ip, _TOO_OLD, now)
            link.send((Tag.BROADCAST, explain_old_release(self._node.local_peer.name, now)))
            link.close_soon(_TOO_OLD)
            return
        # Only Go routers lack the handshake feature that sends_to_all checks.
        if is_ipv6(link.remote_ip) and not sends_to_all(features.extra):
            link.close(_GO_WITHOUT_IPV6)
            return
        earlier = (old.silence() for old in self._links.values() if old.peer == features.name)
        is_old_silent = any(is_silent(old.seconds, old.unanswered) for old in earlier if old)
        self._links[link.number] = link
        link.peer = features.name
        link.label = f"{link.address}|{format_peer_name(features.name)}({features.nickname})"
        self._node.add_connection(
            link.number,
            features,
            address=link.address,
            outbound=link.outbound,
            connection_uid=introduced.connection_uid,
            now=now,
            is_old_silent=is_old_silent,
            sent=link.own_features,
        )
        if is_ipv6(link.remote_ip):
            self._on_ipv6()
        self._pump()
        if link.number in self._links:
            log.info("->[%s]: connection introduced", link.label)
            link.session_key = choose_frame_key(
                introduced.session_key,
                we_trust=self._trusts(link.remote_ip),
                peer_trusts=features.trusted,
            )
            self._overlays.start_connection(
                link.number,
                features,
                connection_uid=introduced.connection_uid,
                remote_ip=link.remote_ip,
                outbound=link.outbound,
                address=link.address,
                session_key=link.session_key,
            )

        if link.number in self._links:  # refused peers are not recorded
            self._contacts.introduced(link.peer, features.nickname, link.remote_ip)

    def _find_earlier(self, features: Features) -> EarlierConnection | None:
        """Find an existing connection to a peer with the same name but another UID."""
        for connection in self._node.connections():
            link = self._links.get(connection.conn_id)
            if link and connection.remote == features.name and connection.remote_uid != features.uid:
                link.watch_closely()
                return EarlierConnection(
                    address=link.remote_ip,
                    nickname=self._node.nickname_of(connection.remote),
                    uid=connection.remote_uid,
                    since=connection.name_since,
                    silence=(silence.seconds, silence.unanswered) if (silence := link.silence()) else None,
                )
        return None

    def link_received(self, link: PeerLink, tag: int, payload: bytes) -> None:
        if tag == Tag.MEMBERS and self.gate is not None:
            try:
                self.gate.receive(link, payload)
            except RemoteProtocolError as error:
                link.close(Failure.from_error(error))
            return
        if link.number not in self._links:
            return
        match tag:
            case Tag.GOSSIP | Tag.UNICAST | Tag.BROADCAST:
                self._node.receive(link.number, tag, payload, self._clock())
                self._pump_soon()
            case _ if tag in CONTROL_TAGS:
                try:
                    self._overlays.receive_control(link.number, tag, payload)
                except RemoteProtocolError as error:
                    link.close(Failure.from_error(error))
            case _:
                log.info("->[%s]: ignoring a message with unknown tag %d", link.address, tag)

    def link_writable(self, link: PeerLink) -> None:
        # Left to the pump: gossip is encoded at send time and must not contain uncommitted changes.
        self._pending[link.number] = None
        self._pump_soon()

    def link_closed(self, link: PeerLink, failure: Failure) -> None:
        self.transport.forget(link)
        if self.gate is not None:
            self.gate.closed(link)
        if link.is_join or link.is_stranger:
            return
        if not link.has_password and link.is_expected is None:
            self._contacts.refused(link.remote_ip, failure)
            if link.outbound:  # an inbound address may be shared with other hosts behind a NAT
                self._overlays.expel_host(link.remote_ip)
        if self._links.pop(link.number, None):
            self.terminations += 1
            log.info("->[%s]: connection shutting down: %s", link.label, failure)
            self._overlays.end_connection(link.number)
            self._node.connection_ended(link.number, failure, self._clock())
        else:
            message = f"->[{link.address}]: connection refused or lost before introduction: {failure}"
            if link.outbound:
                log.info("%s", message)
                self._node.dial_failed(link.address, failure, self._clock())
            else:
                self._refusals.log(message_kind(link.remote_ip, failure.message), message)
        self._pump()

    def is_encrypted(self, conn_id: int) -> bool:
        link = self._links.get(conn_id)
        return link is not None and link.session_key is not None

    def round_trip_us(self, conn_id: int) -> int | None:
        link = self._links.get(conn_id)
        return None if link is None else link.round_trip_us()

    def silence(self, conn_id: int) -> Silence | None:
        """How long a neighbour has been silent, excluding the extra delay of the first keepalive probe."""
        link = self._links.get(conn_id)
        if link is None:
            return None
        delay_s = link.probe_after(choose_idle_s(len(self._links))) - 1
        silence = link.silence()
        if silence is not None and delay_s:
            return silence._replace(seconds=silence.seconds - delay_s)
        return silence

    def close_connection(self, conn_id: int, failure: Failure) -> None:
        if link := self._links.get(conn_id):
            link.close(failure)

    def _explain_and_close(self, event: CloseConnection) -> None:
        if link := self._links.get(event.conn_id):
            self._overlays.end_connection(link.number)
            link.send((Tag.BROADCAST, event.explanation))
            link.close_soon(event.failure)

    def end_lost_connections(self, silent: frozenset[PeerName]) -> None:
        """Close connections to silent neighbours that cannot recover, so that they are redialled at once."""
        for link in [link for link in self._links.values() if link.peer in silent]:
            if link.has_lost_address():
                link.close(Failure("this host's address has changed"))
            elif self._node.has_closed(link.number):
                link.close(Failure("the peer has closed the connection, according to other peers"))

    # Data path events

    def overlay_established(self, conn_id: int) -> None:
        if link := self._links.get(conn_id):
            overlay = self._overlays.attributes(conn_id).get("name", "none")
            log.info("->[%s]: connection established, using overlay %s", link.label, overlay)
        self._node.connection_established(conn_id, self._clock())
        self._pump()

    def overlay_failed(self, conn_id: int, reason: str) -> None:
        if link := self._links.get(conn_id):
            link.close(Failure(reason, FailureCode.NO_OVERLAY))

    def send_control(self, conn_id: int, tag: int, payload: bytes) -> None:
        if link := self._links.get(conn_id):
            link.send((tag, payload))

    # Mesh node events

    def settle(self) -> None:
        """Process the mesh node's events, except for sending, which waits for the commit."""
        reason = self._guard.refusal()
        refusal = None if reason is None else Failure(reason, FailureCode.NAME_CONFLICT)
        if refusal is not None:
            for refused in list(self._links.values()):
                refused.close(refusal)
        while event := self._node.next_event():
            match event:
                case DataPending(conn_id=conn_id):
                    self._pending[conn_id] = None
                case Dial(address=address):
                    if refusal is None:
                        self.transport.dial(address, self._dial_failed)
                    else:
                        self._node.dial_failed(address, refusal, self._clock())
                case CloseConnection(conn_id=conn_id, failure=failure, explanation=b""):
                    self.close_connection(conn_id, failure)
                case CloseConnection() as event:
                    self._explain_and_close(event)
                case PeersForgotten(names=names):
                    self._on_forgotten(names)
                case RoutesChanged():
                    self._overlays.set_routes(self._node.frame_routes, self._node.frame_broadcast)

    def send_all(self) -> None:
        """Send pending messages on every writable link."""
        pending = self._pending
        self._pending = {}
        for number in pending:
            # For a link that is not writable, link_writable queues it again.
            if (link := self._links.get(number)) and link.writable:
                link.send(*self._node.send_pending(number, self._clock()))

    def send_some(self, peers: Container[PeerName], *, withheld: Container[str]) -> None:
        """Send to these peers only, and nothing of the `withheld` channels. The rest waits for `send_all`."""
        self._pending = {number: None for number in self._pending if number in self._links}
        for link in [self._links[number] for number in self._pending]:
            if link.writable and link.peer in peers:
                link.send(*self._node.send_pending(link.number, self._clock(), withheld))

    def _pump_soon(self) -> None:
        """Run the pump once for all messages received in this iteration of the event loop."""
        if not self._is_pump_scheduled:
            self._is_pump_scheduled = True
            asyncio.get_running_loop().call_soon(self._pump_now)

    def _pump_now(self) -> None:
        self._is_pump_scheduled = False
        self._pump()

    def _dial_failed(self, address: str, failure: Failure) -> None:
        self._failed_dials.log(f"{address} {failure.code}", f"->[{address}]: {failure}")
        self._node.dial_failed(address, failure, self._clock())
        self._pump()
