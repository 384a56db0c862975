"""A gossip channel for tests, whose state is a growing set of words."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import Gossiper


@dataclass(frozen=True)
class FakeWords:
    """Implements GossipData; encoded as sorted lines."""

    words: frozenset[str]

    def merge(self, other: Self) -> Self:
        return type(self)(self.words | other.words)

    def split(self) -> tuple[Self]:
        return (self,)

    def encode(self, now: float) -> bytes:
        return "\n".join(sorted(self.words)).encode()


def words(*texts: str) -> FakeWords:
    return FakeWords(frozenset(texts))


def decode_words(data: bytes) -> frozenset[str]:
    """Decode a message. Non-ASCII bytes are rejected, like any invalid gossip."""
    if not data.isascii():
        raise RemoteProtocolError("words must be ASCII")
    return frozenset(data.decode().splitlines())


@dataclass
class FakeWordChannel(Gossiper):
    """A Gossiper for the set that records every message it receives."""

    known: set[str] = field(default_factory=set)
    unicasts: list[tuple[PeerName, bytes]] = field(default_factory=list)
    broadcasts: list[tuple[PeerName, frozenset[str]]] = field(default_factory=list)
    gossip: list[frozenset[str]] = field(default_factory=list)

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        decode_words(data)
        self.unicasts.append((source, data))

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> FakeWords | None:
        received = decode_words(data)
        self.broadcasts.append((source, received))
        self.known |= received
        return FakeWords(received)

    def on_gossip(self, data: bytes, now: float) -> FakeWords | None:
        received = decode_words(data)
        self.gossip.append(received)
        new_words = received - self.known
        self.known |= new_words
        return FakeWords(new_words) if new_words else None

    def complete_state(self, now: float) -> FakeWords | None:
        return FakeWords(frozenset(self.known)) if self.known else None
