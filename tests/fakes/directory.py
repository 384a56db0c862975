"""Who is in the mesh, said by the test; plays PeerDirectory."""

from __future__ import annotations

from dataclasses import dataclass, field

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.gossip import GossipData


@dataclass
class FakeDirectory:
    """The known peers with their nicknames."""

    nicknames: dict[PeerName, str] = field(default_factory=dict)

    def is_known(self, name: PeerName) -> bool:
        return name in self.nicknames

    def nickname_of(self, name: PeerName) -> str:
        return self.nicknames.get(name, "")


class Everybody(FakeDirectory):
    """A mesh in which every peer is known."""

    def is_known(self, name: PeerName) -> bool:
        return True


class NoNeighbours:
    """Plays Channel for a peer that is alone."""

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        return False

    def broadcast(self, data: GossipData) -> None: ...
    def gossip(self, data: GossipData) -> None: ...
