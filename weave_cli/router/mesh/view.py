"""What the router's other subsystems can read of the mesh: its peers, our connections and the routes."""

from __future__ import annotations

import random
from collections.abc import Mapping

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.peers import Peer, PeerTable
from weave_cli.router.mesh.routes import Routes


class MeshView:
    """The queries of `MeshNode`, which adds the methods that change this state."""

    def __init__(self, us: Peer, connection_limit: int, rng: random.Random) -> None:
        self._peers = PeerTable(us)
        self._local_peer = LocalPeer(us, self._peers, connection_limit=connection_limit, rng=rng)
        self._routes = Routes(us.name, self._peers)

    @property
    def local_peer(self) -> Peer:
        return self._local_peer.peer

    def peers(self) -> tuple[Peer, ...]:
        """Every known peer: the local one first, then by name."""
        us = self._local_peer.name
        return tuple(sorted(self._peers, key=lambda peer: (peer.name != us, peer.name)))

    def connections(self) -> tuple[LocalConnection, ...]:
        """The local connections, oldest first."""
        return tuple(self._local_peer.connections)

    def is_neighbour_of(self, name: PeerName) -> bool:
        """Whether that peer's description, which may have been relayed, lists a connection to us."""
        peer = self._peers.get(name)
        return peer is not None and self._local_peer.name in peer.linked

    def has_closed(self, conn_id: int) -> bool:
        """Whether the remote no longer lists the connection, as opposed to not listing it yet."""
        connection = self._local_peer.connection(conn_id)
        if connection is None or self.is_neighbour_of(connection.remote):
            return False
        return connection.was_announced or not connection.only_shortens_routes

    def is_known(self, name: PeerName) -> bool:
        """Whether a peer is the local one or is in the topology."""
        return name in self._peers

    def nickname_of(self, name: PeerName) -> str:
        """The peer's nickname; empty if the peer is unknown."""
        peer = self._peers.get(name)
        return "" if peer is None else peer.nickname

    def uid_of(self, name: PeerName) -> int:
        """The peer's UID; 0 if the peer is unknown or has not been described yet."""
        peer = self._peers.get(name)
        return 0 if peer is None else peer.uid

    def count_peers(self) -> int:
        """The size of the mesh, including this host."""
        return len(self._peers)

    def map_uids(self) -> dict[PeerName, int]:
        """The UIDs of all peers that have been described."""
        return {peer.name: peer.uid for peer in self._peers if peer.uid}

    @property
    def topology_changes(self) -> int:
        """A counter that changes whenever any peer's description does."""
        return self._peers.changes

    @property
    def uid_changes(self) -> int:
        """A counter that changes whenever a peer joins, restarts or is forgotten."""
        return self._peers.uid_changes

    @property
    def frame_routes(self) -> Mapping[PeerName, PeerName]:
        """Next hops of frames by destination; UNKNOWN_PEER for the local peer."""
        return self._routes.frames.unicast

    def frame_broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a frame that `source` broadcast."""
        return self._routes.frames.broadcast(source)
