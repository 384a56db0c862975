"""Interfaces between a mesh node and its gossip channels.

A channel (allocator, nameserver, topology) is a Gossiper and sends through a Channel. It never sees
connections or routes. `now` is Unix time as of time.time().
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, Self

from weave_cli.base.names import PeerName


class GossipData(Protocol):
    """Data that waits to be sent, and is encoded only when a connection can take it.

    Data is merged while it waits, so one message may carry several updates. The same object may wait on many
    connections, so `merge` returns a new one and changes neither operand.
    """

    def merge(self, other: Self) -> Self:
        """Everything that either of them says."""
        ...

    def split(self) -> Sequence[Self]:
        """Parts that each fit into one message; usually just itself."""
        ...

    def encode(self, now: float) -> bytes:
        """The data as of now."""
        ...


class Channel(Protocol):
    """What a Gossiper sends with."""

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        """Queue data for one peer; False if there is no route to it. Unicasts are never merged."""
        ...

    def broadcast(self, data: GossipData) -> None:
        """Queue data for everybody, along our broadcast routes."""
        ...

    def gossip(self, data: GossipData) -> None:
        """Queue data for some random neighbours."""
        ...


class Gossiper:
    """The code of one channel, which overrides what the channel uses.

    An `on_*` method may raise RemoteProtocolError. The node then closes the connection that delivered the
    message, and does not relay it.
    """

    channel: Channel
    """What it sends with; set by MeshNode.open_channel."""

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        """A message from `source` to us alone."""

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> GossipData | None:
        """A message from `source` to everybody; returns what to relay, None for nothing."""
        return None

    def on_gossip(self, data: bytes, now: float) -> GossipData | None:
        """A neighbour's state or part of it; returns what was new in it, None for nothing."""
        return None

    def complete_state(self, now: float) -> GossipData | None:
        """Everything we know, for new neighbours and the periodic gossip; None if there is nothing."""
        return None

    def periodic_state(self, neighbour: PeerName, now: float) -> GossipData | None:
        """What the periodic gossip tells this neighbour."""
        return self.complete_state(now)


class PeerDirectory(Protocol):
    """The peers that are in the mesh now."""

    def is_known(self, name: PeerName) -> bool:
        """True for ourselves and every peer in the topology."""
        ...

    def nickname_of(self, name: PeerName) -> str:
        """The nickname of a known peer, an empty string for others."""
        ...
