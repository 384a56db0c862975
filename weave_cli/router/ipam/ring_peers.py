"""What the allocator knows about other peers: their names, their ranges, and whether they respond. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.diagnosis.owners import check_unambiguous
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.ring import join_ranges
from weave_cli.router.mesh.gossip import PeerDirectory


class RingPeers:
    """The peers that the ring or the allocator's messages name, whether or not they are in the mesh."""

    def __init__(self, pool: AddressPool, nickname: str, directory: PeerDirectory) -> None:
        self._pool = pool
        self._directory = directory
        self.nicknames = Nicknames(pool.us, nickname)
        #: The peers that are in the mesh, but do not respond.
        self.silent: frozenset[PeerName] = frozenset()

    def is_known(self, peer: PeerName) -> bool:
        """Whether the peer is in the mesh."""
        return self._directory.is_known(peer)

    def is_reachable(self, peer: PeerName) -> bool:
        return self.is_known(peer) and peer not in self.silent

    def label(self, peer: PeerName) -> str:
        return self.nicknames.label(peer)

    def name_of(self, peer: PeerName) -> str:
        return self.nicknames.of(peer) or format_peer_name(peer)

    def learn_nicknames(self, nicknames: Mapping[PeerName, str]) -> None:
        """Add missing nicknames: after a restart, or of peers that left before they sent their state."""
        self.nicknames.learn({**nicknames, **self.nicknames.as_dict()})

    def forget(self, names: Iterable[PeerName]) -> None:
        """Drop the nicknames of peers that left the mesh and own nothing."""
        # An outdated ring may lack the peer that has taken over our addresses.
        takeover = self._pool.takeover
        new_owners = [takeover.owner] if takeover else []
        self.nicknames.forget(names, keep=[*self._pool.ring.owners(), *new_owners])

    def choose_heir(self) -> PeerName | None:
        return self.nicknames.choose_heir(self._pool.ring.owners(), self.is_known)

    def other_owners(self) -> set[PeerName]:
        """The other peers that own addresses, except those that left without an heir."""
        return {*self._pool.ring.owners()} - {self._pool.us, UNKNOWN_PEER}

    def is_owner_away(self) -> bool:
        """Whether any peer that owns addresses is currently not in the mesh."""
        return not all(map(self.is_known, self.other_owners()))

    def list_available(self) -> list[Range]:
        """The ranges that reachable hosts own, including this one, and that are probably free."""
        ring = self._pool.ring
        available = self._pool.list_free([ring.whole])
        for entry, part in ring.split(ring.whole):
            if entry.free and entry.peer != self._pool.us and self.is_reachable(entry.peer):
                # Hosts allocate their lowest addresses first.
                available.append(Range(max(part.start, part.end - entry.free), part.end))
        return join_ranges(sorted(available))

    def find_to_remove(self, text: str) -> PeerName | None:
        """Resolve a nickname or peer name, preferring an unreachable owner. Raises RouterError."""
        namesakes = [owner for owner in self.other_owners() if self.nicknames.of(owner) == text]
        unreachable = [owner for owner in namesakes if not self.is_reachable(owner)]
        check_unambiguous(text, [format_peer_name(owner) for owner in unreachable])
        return unreachable[0] if unreachable else self.nicknames.find(text, self.is_known)

    def list_unreachable_owners(self, subnet: Cidr) -> list[str]:
        """The unreachable hosts with free addresses in a subnet, most first, as `weave rmpeer` takes them.

        For a single address, its owner counts even if the address is in use.
        """
        ring = self._pool.ring
        automatic = self._pool.find_automatic(subnet)
        if subnet.network.size == 1:
            owners = [entry.peer for entry, _ in ring.split(subnet.network) if entry.peer != UNKNOWN_PEER]
        elif self._pool.has_free(automatic):
            owners = []
        else:
            holdings = ring.survey([automatic])
            owners = sorted(holdings, key=lambda peer: holdings[peer].max_free, reverse=True)
        return [self.nicknames.identify(peer) for peer in owners if not self.is_reachable(peer)]
