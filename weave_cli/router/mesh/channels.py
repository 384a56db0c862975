"""Delivers and relays the messages of gossip channels (docs/protocol/mesh.md#gossip).

Unknown channels are relayed too, because other peers may be connected only through this one.
"""

from __future__ import annotations

import hashlib
import logging
import random
from collections.abc import Callable, Container, Iterable

from weave_cli.base.errors import LocalProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.mesh import digests
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.routes import Routes
from weave_cli.router.wire.messages import (
    Gossip,
    Tag,
    Unicast,
    decode_gossip,
    decode_unicast,
    encode_gossip,
    encode_unicast,
)

_log = logging.getLogger(__name__)

#: Seconds between two rounds of gossiping the complete state.
GOSSIP_INTERVAL_S = 30.0
#: Non-urgent gossip goes to at most this many of the neighbours that also get it from many other peers. Such
#: a neighbour misses one round in 55 (e ** 4).
_FANOUT = 4


class Channels:
    """All gossip channels of a node."""

    def __init__(self, local_peer: LocalPeer, routes: Routes, rng: random.Random) -> None:
        self._local_peer = local_peer
        self._routes = routes
        self._rng = rng
        self._gossipers: dict[str, Gossiper] = {}
        self._seen = _RelayHistory()
        self._digests = digests.DigestExchange(local_peer, self._gossipers)
        self.open(digests.CHANNEL, self._digests)

    def open(self, name: str, gossiper: Gossiper) -> None:
        """Register `gossiper` for a channel's messages, and give it the Channel to send with."""
        self._gossipers[name] = gossiper
        gossiper.channel = _OpenChannel(self, name, self._local_peer.name)

    def receive(self, tag: int, payload: bytes, now: float) -> None:
        """Handle a GOSSIP, UNICAST or BROADCAST message. On RemoteProtocolError, close its connection."""
        if tag == Tag.UNICAST:
            self._receive_unicast(payload, now)
        elif tag == Tag.BROADCAST:
            self._receive_broadcast(payload, now)
        elif tag == Tag.GOSSIP:
            self._receive_gossip(payload, now)

    def unicast(self, channel: str, destination: PeerName, data: bytes) -> bool:
        """Queue data for one peer; False if there is no route to it or it is the local peer."""
        if not data:
            # It would crash a Go router's allocator (docs/protocol/mesh.md#what-crashes-a-go-router).
            raise LocalProtocolError(f"empty unicast on channel {channel}")
        message = Unicast(channel=channel, source=self._local_peer.name, destination=destination, data=data)
        return self._forward(destination, encode_unicast(message), channel)

    def broadcast(self, channel: str, source: PeerName, data: GossipData) -> None:
        """Queue a broadcast from `source` for the next hops in its broadcast tree."""
        for connection in self._find_connections(self._routes.gossip.broadcast(source)):
            connection.outbox.add_broadcast(channel, source, data)

    def gossip(self, channel: str, data: GossipData, *, excluding: PeerName | None = None) -> None:
        """Queue data for random neighbours, except the one that it came from."""
        for connection in self._random_neighbours(excluding):
            connection.outbox.add_gossip(channel, data)

    def gossip_to_each(self, channel: str, choose: Callable[[PeerName], GossipData | None]) -> None:
        """Queue for each neighbour the data that `choose` returns for it, if any."""
        for connection in self._local_peer.connections:
            data = choose(connection.remote)
            if data is not None:
                connection.outbox.add_gossip(channel, data)

    def send_complete_states(
        self, connection: LocalConnection, now: float, *, without: Container[str] = ()
    ) -> None:
        """Send the complete state of all channels, except those in `without`, to one neighbour."""
        for name, gossiper in self._gossipers.items():
            if name not in without and (state := gossiper.complete_state(now)) is not None:
                connection.outbox.add_gossip(name, state)

    def gossip_complete_states(self, now: float) -> None:
        """Send the periodic gossip of every channel, or its digest, to a few neighbours."""
        for name, gossiper in self._gossipers.items():
            for connection in self.few_neighbours():
                if self._digests.offer(connection, name, now):
                    continue
                if (state := gossiper.periodic_state(connection.remote, now)) is not None:
                    connection.outbox.add_gossip(name, state)

    def few_neighbours(self) -> list[LocalConnection]:
        """Choose random neighbours for non-urgent gossip."""
        chosen = self._random_neighbours(None)
        our_link_count = len(self._local_peer.peer.links)
        well_supplied = [
            connection
            for connection in chosen
            if connection.only_shortens_routes
            or 2 * self._routes.count_links(connection.remote) >= our_link_count
        ]
        skipped = self._rng.sample(well_supplied, max(0, len(well_supplied) - _FANOUT))
        return [connection for connection in chosen if connection not in skipped]

    def _receive_unicast(self, payload: bytes, now: float) -> None:
        message = decode_unicast(payload)
        source = message.source
        destination = message.destination
        if destination == self._local_peer.name:
            if gossiper := self._gossipers.get(message.channel):
                gossiper.on_unicast(source, message.data, now)
        elif not message.data:
            _log.info("Dropped an empty unicast from %s", format_peer_name(source))
        elif not self._forward(destination, payload):
            _log.info("No route for a unicast from %s to %s", *map(format_peer_name, (source, destination)))

    def _receive_broadcast(self, payload: bytes, now: float) -> None:
        message = decode_gossip(payload)
        if message.source == self._local_peer.name:
            # Correct routes never return our own broadcast, and relaying it would repeat it.
            _log.debug("Dropped a broadcast of our own on channel %s", message.channel)
        elif gossiper := self._gossipers.get(message.channel):
            data = gossiper.on_broadcast(message.source, message.data, now)
            if data is not None:
                self.broadcast(message.channel, message.source, data)
        else:
            for connection in self._find_connections(self._routes.gossip.broadcast(message.source)):
                connection.outbox.add_raw(Tag.BROADCAST, payload)

    def _receive_gossip(self, payload: bytes, now: float) -> None:
        message = decode_gossip(payload)
        if gossiper := self._gossipers.get(message.channel):
            data = gossiper.on_gossip(message.data, now)
            if data is not None:
                self.gossip(message.channel, data, excluding=message.source)
        elif self._seen.is_new(message.channel, message.data, now):
            relayed = encode_gossip(Gossip(message.channel, self._local_peer.name, message.data))
            for connection in self._random_neighbours(message.source):
                connection.outbox.add_raw(Tag.GOSSIP, relayed)

    def _forward(self, destination: PeerName, payload: bytes, channel: str = "") -> bool:
        hop = self._routes.gossip.unicast.get(destination)
        connection = None if hop is None else self._local_peer.connection_to(hop)
        if connection is None:
            return False
        connection.outbox.add_raw(Tag.UNICAST, payload, channel)
        return True

    def _random_neighbours(self, excluding: PeerName | None) -> list[LocalConnection]:
        excluded = self._local_peer.name if excluding is None else excluding
        return self._find_connections(self._routes.random_neighbours(self._rng, excluding=excluded))

    def _find_connections(self, names: Iterable[PeerName]) -> list[LocalConnection]:
        return list(filter(None, map(self._local_peer.connection_to, names)))


class _OpenChannel:
    """Implements Channel for one channel name."""

    def __init__(self, channels: Channels, name: str, us: PeerName) -> None:
        self._channels = channels
        self._name = name
        self._us = us

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        return self._channels.unicast(self._name, destination, data)

    def broadcast(self, data: GossipData) -> None:
        self._channels.broadcast(self._name, self._us, data)

    def gossip(self, data: GossipData) -> None:
        self._channels.gossip(self._name, data)


class _RelayHistory:
    """Recently relayed gossip, so that the same data does not circulate forever."""

    def __init__(self) -> None:
        #: Digests with the time when they were first seen, oldest first.
        self._times: dict[bytes, float] = {}

    def is_new(self, channel: str, data: bytes, now: float) -> bool:
        for digest, seen in list(self._times.items()):
            if seen > now - GOSSIP_INTERVAL_S:
                break
            del self._times[digest]
        digest = hashlib.sha256(channel.encode("utf-8", "surrogateescape") + b"\0" + data).digest()
        if digest in self._times:
            return False
        self._times[digest] = now
        return True
