"""Fakes of PeerDirectory and Channel."""

from __future__ import annotations

from dataclasses import dataclass, field

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData


@dataclass
class FakeDirectory:
    """The known peers with their nicknames."""

    nicknames: dict[PeerName, str] = field(default_factory=dict)

    def is_known(self, name: PeerName) -> bool:
        return name in self.nicknames

    def nickname_of(self, name: PeerName) -> str:
        return self.nicknames.get(name, "")


class AllPeersKnown(FakeDirectory):
    """A directory in which every peer is known."""

    def is_known(self, name: PeerName) -> bool:
        return True


class NullChannel:
    """A Channel that drops everything, as for a peer without neighbours."""

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        return False

    def broadcast(self, data: GossipData) -> None: ...
    def gossip(self, data: GossipData) -> None: ...
