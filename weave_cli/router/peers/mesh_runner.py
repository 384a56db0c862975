"""Connects TCP links, mesh node and data path: events of one become calls of the others.

Everything runs in the event loop's thread. After each event the pump settles the rest: journal first, then
answers and messages.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.daemon.rate_limited_log import RateLimitedLog, kind_of
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.datapath.control_messages import CONTROL_TAGS
from weave_cli.router.datapath.overlay.trusted_subnets import choose_frame_key
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.mesh.events import CloseConnection, DataPending, Dial, PeersForgotten, RoutesChanged
from weave_cli.router.mesh.failure_detector import choose_idle_s, is_silent
from weave_cli.router.mesh.name_conflicts import EarlierConnection
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.topology import sends_to_all
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.peers.transport import PeerLink, Transport
from weave_cli.router.wire.connection import Introduced
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag

log = logging.getLogger(__name__)

#: How long a peer that is refused has to read our introduction.
_REFUSAL_DELAY_S: Final = 0.3
#: From 2.6 on they accept such connections, but their overlays have IPv4 only.
_GO_WITHOUT_IPV6: Final = "the peer runs Weave Net, which has no IPv6 overlay: connect to its IPv4 address"


class MeshRunner:
    """Owns the links, and alone tells the mesh node about connections."""

    def __init__(
        self,
        node: MeshNode,
        overlays: OverlayConnections,
        clock: Callable[[], float],
        pump: Callable[[], None],
        on_forgotten: Callable[[Iterable[PeerName]], None],
        trusts: Callable[[str], bool] = lambda ip: False,
        guard: NameGuard | None = None,
        on_ipv6: Callable[[], None] = lambda: None,
    ) -> None:
        """trusts: whether frames may travel in clear to a remote address.

        on_ipv6: called for each connection by IPv6.
        """
        self._on_ipv6 = on_ipv6
        self._guard = guard
        self._node = node
        self._overlays = overlays
        self._clock = clock
        self._pump = pump
        self._on_forgotten = on_forgotten
        self._trusts = trusts
        self._links: dict[int, PeerLink] = {}
        #: Links with something to send, in order: an answer leaves before the broadcast that follows it.
        self._pending: dict[int, None] = {}
        self.transport: Transport | None = None
        self.terminations = 0
        self._will_pump = False
        self._refusals = RateLimitedLog(log, logging.INFO)

    # Events of links

    def link_answered(self, link: PeerLink) -> None:
        self._node.dial_answered(link.address, (link.round_trip_us() or 0) / 1e6)

    def link_features(self, link: PeerLink) -> Mapping[str, str]:
        return self._node.connection_features(link.address if link.outbound else None, self._clock())

    def link_introduced(self, link: PeerLink, introduced: Introduced) -> None:
        now = self._clock()
        features = introduced.features
        try:
            if self._guard is not None:
                self._guard.check(
                    features,
                    address=link.address,
                    remote_ip=link.remote_ip,
                    is_outbound=link.outbound,
                    earlier=self._find_earlier(features),
                    own_nickname=self._node.local_peer.nickname,
                )
        except RemoteProtocolError as error:
            self._refuse(link, str(error))
            return
        try:
            self._node.check_introduction(features, link.address, link.outbound)
        except RemoteProtocolError as error:
            if features.name == self._node.local_peer.name:
                self._refuse(link, str(error))
            else:
                # At once: it may be in another mesh, whose other hosts would soon dial us.
                link.close(str(error))
            return
        if is_ipv6(link.remote_ip) and not sends_to_all(features.extra):  # which all routers of ours do
            link.close(_GO_WITHOUT_IPV6)
            return
        earlier = (old.silence() for old in self._links.values() if old.peer == features.name)
        is_old_silent = any(silence is not None and is_silent(*silence) for silence in earlier)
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

    def _refuse(self, link: PeerLink, reason: str) -> None:
        """Not at once: the peer shall get our introduction, which may tell it why."""
        asyncio.get_running_loop().call_later(_REFUSAL_DELAY_S, link.close, reason)

    def _find_earlier(self, features: Features) -> EarlierConnection | None:
        """An earlier connection to a peer of that name, whose router had another uid."""
        for one in self._node.connections():
            link = self._links.get(one.conn_id)
            if link is not None and one.remote == features.name and one.remote_uid != features.uid:
                link.watch_closely()
                return EarlierConnection(
                    address=link.remote_ip,
                    nickname=self._node.nickname_of(one.remote),
                    uid=one.remote_uid,
                    since=one.name_since,
                    silence=link.silence(),
                )
        return None

    def link_received(self, link: PeerLink, tag: int, payload: bytes) -> None:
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
                    link.close(str(error))
            case _:
                log.info("->[%s]: ignoring a message with the unknown tag %d", link.address, tag)

    def link_writable(self, link: PeerLink) -> None:
        # Sent by the pump, not at once: gossip is encoded when it is sent, and must not contain what is not
        # committed.
        self._pending[link.number] = None
        self._pump_soon()

    def link_closed(self, link: PeerLink, reason: str) -> None:
        assert self.transport is not None
        self.transport.forget(link)
        if link.outbound and not link.has_password:
            # Not if it dialled us: any host behind the same NAT has that address.
            self._overlays.expel_host(link.remote_ip)
        if self._links.pop(link.number, None):
            self.terminations += 1
            log.info("->[%s]: connection shutting down: %s", link.label, reason)
            self._overlays.end_connection(link.number)
            self._node.connection_ended(link.number, reason, self._clock())
        else:
            said = f"->[{link.address}]: connection refused or lost before introduction: {reason}"
            if link.outbound:
                log.info("%s", said)
                self._node.dial_failed(link.address, reason, self._clock())
            else:
                self._refusals.tell(kind_of(link.remote_ip, reason), said)
        self._pump()

    def is_encrypted(self, conn_id: int) -> bool:
        link = self._links.get(conn_id)
        return link is not None and link.session_key is not None

    def round_trip_us(self, conn_id: int) -> int | None:
        link = self._links.get(conn_id)
        return None if link is None else link.round_trip_us()

    def silences(self, left_out: Container[PeerName] = ()) -> Iterator[tuple[PeerName, float, int]]:
        """Neighbours, seconds since their last packet, and how many of ours they have not answered.

        The seconds are less those by which the first probe is put off.
        """
        idle_s = choose_idle_s(len(self._links))
        for link in self._links.values():
            if link.peer in left_out:
                continue
            delay_s = link.probe_after(idle_s) - 1
            if (silence := link.silence()) is not None:
                yield link.peer, silence.seconds - delay_s, silence.unanswered

    def end_lost_connections(self, silent: frozenset[PeerName]) -> None:
        """Of neighbours that do not respond: those that cannot work again are dialled anew at once."""
        for link in [link for link in self._links.values() if link.peer in silent]:
            if link.has_lost_address():
                link.close("this host has another address now")
            elif self._node.has_closed(link.number):
                link.close("the peer has closed the connection, according to other peers")

    # Events of the data path

    def overlay_established(self, conn_id: int) -> None:
        if link := self._links.get(conn_id):
            overlay = self._overlays.attributes(conn_id).get("name", "none")
            log.info("->[%s]: connection established, using overlay %s", link.label, overlay)
        self._node.connection_established(conn_id, self._clock())
        self._pump()

    def overlay_failed(self, conn_id: int, reason: str) -> None:
        if link := self._links.get(conn_id):
            link.close(reason)

    def send_control(self, conn_id: int, tag: int, payload: bytes) -> None:
        if link := self._links.get(conn_id):
            link.send((tag, payload))

    # Events of the mesh node

    def settle(self) -> None:
        """Do what the mesh node asks for, except sending, which waits for the commit."""
        refusal = None if self._guard is None else self._guard.refusal()
        if refusal is not None:
            for refused in list(self._links.values()):
                refused.close(refusal)
        while event := self._node.next_event():
            match event:
                case DataPending(conn_id=conn_id):
                    self._pending[conn_id] = None
                case Dial(address=address):
                    assert self.transport is not None
                    if refusal is None:
                        self.transport.dial(address, self._dial_failed)
                    else:
                        self._node.dial_failed(address, refusal, self._clock())
                case CloseConnection(conn_id=conn_id, reason=reason):
                    if link := self._links.get(conn_id):
                        link.close(reason)
                case PeersForgotten(names=names):
                    self._on_forgotten(names)
                case RoutesChanged():
                    self._overlays.set_routes(self._node.frame_routes, self._node.frame_broadcast)

    def send_all(self) -> None:
        """Send what waits, on every connection that can take more."""
        pending, self._pending = self._pending, {}
        for number in pending:
            link = self._links.get(number)
            if link is None:
                continue
            if not link.writable:
                continue  # link_writable continues with it
            link.send(*self._node.send_pending(number, self._clock()))

    def _pump_soon(self) -> None:
        """Answer everything that arrived by now together."""
        if not self._will_pump:
            self._will_pump = True
            asyncio.get_running_loop().call_soon(self._pump_now)

    def _pump_now(self) -> None:
        self._will_pump = False
        self._pump()

    def _dial_failed(self, address: str, reason: str) -> None:
        log.info("->[%s]: %s", address, reason)
        self._node.dial_failed(address, reason, self._clock())
        self._pump()
