"""Interfaces between a mesh node and its gossip channels.

Each channel (allocator, nameserver, topology) is implemented by a Gossiper, which sends through a Channel and
never sees connections or routes. `now` is the time of the steady clock (base/clock.py).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, Self

from weave_cli.base.peer_names import PeerName


class GossipData(Protocol):
    """Queued data, which is encoded only when a connection is ready to send it.

    Queued data is merged, so one message may carry several updates. The same object may be queued on many
    connections, so `merge` must not change either operand.
    """

    def merge(self, other: Self) -> Self:
        """Return the union of both."""

    def split(self) -> Sequence[Self]:
        """Return parts that each fit in one message."""
        return (self,)

    def encode(self, now: float) -> bytes:
        """Return the payload as of `now`."""


@dataclass(frozen=True, slots=True)
class Latest(GossipData):
    """Encoded messages, each of which replaces a queued one with the same key."""

    by_key: Mapping[int, bytes]

    def merge(self, other: Self) -> Self:
        return type(self)({**self.by_key, **other.by_key})

    def split(self) -> list[Self]:
        return [type(self)({key: data}) for key, data in self.by_key.items()]

    def encode(self, now: float) -> bytes:
        (data,) = self.by_key.values()
        return data


class Channel(Protocol):
    """The sending side of a gossip channel."""

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        """Queue data for one peer; False if there is no route to it. Unicasts are never merged."""

    def broadcast(self, data: GossipData) -> None:
        """Queue data for all peers, along our broadcast routes."""

    def gossip(self, data: GossipData) -> None:
        """Queue data for a few random neighbours."""


class Gossiper:
    """The receiving side of a gossip channel. Subclasses override the methods that they need.

    If an `on_*` method raises RemoteProtocolError, the node closes the connection that delivered the message
    and does not relay it.
    """

    channel: Channel
    """The gossiper's channel, which MeshNode.open_channel sets."""

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        """Handle a message addressed to this peer."""

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> GossipData | None:
        """Handle a broadcast from `source`; return the data to relay, if any."""
        return None

    def on_gossip(self, data: bytes, now: float) -> GossipData | None:
        """Handle all or part of a neighbour's state; return what was new, if anything."""
        return None

    def complete_state(self, now: float) -> GossipData | None:
        """Return the whole state, for new neighbours and periodic gossip; None if it is empty."""
        return None

    def periodic_state(self, neighbour: PeerName, now: float) -> GossipData | None:
        """Return the periodic gossip for this neighbour."""
        return self.complete_state(now)

    def make_digest(self, now: float) -> bytes | None:
        """Return a digest that may be sent in place of the periodic gossip, if that can be large."""
        return None

    def knows_digest(self, digest: bytes, now: float) -> bool:
        """Whether the gossip that has this digest is certain to change nothing here."""
        return False


class PeerDirectory(Protocol):
    """The peers that are currently in the mesh."""

    def is_known(self, name: PeerName) -> bool:
        """Whether a peer is the local one or is in the topology."""
