"""Sends a digest in place of a channel's periodic gossip (docs/protocol/mesh.md#digests). No I/O.

The neighbour asks for the gossip unless the digest shows that it has nothing new. So the states converge as
they would without digests, one round trip later.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES, STRING

CHANNEL: Final = "digests"
#: `true` if the sender accepts digests.
DIGESTS_FEATURE: Final = "Digests"


class DigestMessage(NamedTuple):
    """The digest of a channel's periodic gossip. Without a digest, it is a request for that gossip."""

    channel: str
    digest: bytes = b""


def encode_message(message: DigestMessage) -> bytes:
    return encode_stream((STRING, message.channel), (BYTES, message.digest))


def decode_message(data: bytes) -> DigestMessage:
    """Raises RemoteProtocolError."""
    return DigestMessage(*decode_stream(data, STRING, BYTES))


class DigestExchange(Gossiper):
    """The gossip channel for the digests of all other channels. `gossipers` is live."""

    def __init__(self, local_peer: LocalPeer, gossipers: Mapping[str, Gossiper]) -> None:
        self._local_peer = local_peer
        self._gossipers = gossipers

    def offer(self, connection: LocalConnection, channel: str, now: float) -> bool:
        """Send a channel's digest. Returns False if the neighbour must get the gossip itself."""
        if not connection.accepts_digests or not (digest := self._gossipers[channel].make_digest(now)):
            return False
        connection.offered_channels.add(channel)
        return self.channel.unicast(connection.remote, encode_message(DigestMessage(channel, digest)))

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        channel, digest = decode_message(data)
        gossiper = self._gossipers.get(channel)
        if (connection := self._local_peer.connection_to(source)) is None:
            return
        if digest:
            # We need the gossip of an unknown channel too, in order to relay it.
            if gossiper is None or not gossiper.knows_digest(digest, now):
                self.channel.unicast(source, encode_message(DigestMessage(channel)))
        elif gossiper is not None and channel in connection.offered_channels:
            # Once for each digest, because a request is small and the state may have megabytes.
            connection.offered_channels.remove(channel)
            if (state := gossiper.periodic_state(source, now)) is not None:
                connection.outbox.add_gossip(channel, state)
