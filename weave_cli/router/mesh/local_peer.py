"""The local peer: its connections and its entry in the peer table."""

from __future__ import annotations

import logging
import random
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Peer, PeerTable, TopologyLink

_log = logging.getLogger(__name__)


@dataclass(slots=True, eq=False, kw_only=True)
class LocalConnection:
    """A connection after the introduction. `uid` is the same at both ends and breaks ties of duplicates."""

    conn_id: int
    remote: PeerName
    remote_uid: int
    address: str
    outbound: bool
    uid: int
    outbox: Outbox
    established: bool = False
    #: Whether the remote sends its own changes to all its neighbours, as we do.
    sends_to_all: bool = False
    #: Whether the remote can give up its ring when two meshes merge.
    can_merge: bool = False
    #: Whether the remote accepts digests, and the channels whose gossip it may request after one.
    accepts_digests: bool = False
    offered_channels: set[str] = field(default_factory=set)
    #: Unix time since which the remote has had its name at its address; None if not reported.
    name_since: int | None = None
    #: The remote's listening address in the other address family; empty if not reported.
    other_address: str = ""
    #: The address from which the remote sends VXLAN packets, if it has announced one.
    source_address: str = ""
    #: Whether it was dialled at an address that a user specified; None if not reported.
    is_user_specified: bool | None = None
    #: The remote's clock minus ours at the introduction; 0 if not reported.
    clock_skew_s: int = 0
    introduced_at: float = 0.0
    #: Whether it only shortens routes between peers that both have several other connections.
    only_shortens_routes: bool = False
    #: Whether the remote's description has ever listed it.
    was_announced: bool = False
    #: The address that was last dialled in order to replace it.
    redialled_at: str = ""
    #: The connection as described to other peers.
    link: TopologyLink = field(init=False)

    def __post_init__(self) -> None:
        self.link = TopologyLink(self.remote, self.address, self.outbound, self.established)

    @property
    def rank(self) -> tuple[bool, int]:
        """Of duplicates, both ends keep the lower: a user-specified address first, then the lowest UID."""
        return not self.is_user_specified, self.uid


class LocalPeer:
    """Owns the local connections, and is the only writer of our entry in `peers`."""

    def __init__(self, peer: Peer, peers: PeerTable, *, connection_limit: int, rng: random.Random) -> None:
        self.name = peer.name
        self._peers = peers
        self._limit = connection_limit
        self._rng = rng
        self._by_id: dict[int, LocalConnection] = {}
        self._by_remote: dict[PeerName, LocalConnection] = {}

    @property
    def peer(self) -> Peer:
        return self._peers[self.name]

    @property
    def connections(self) -> Collection[LocalConnection]:
        return self._by_id.values()

    def connection(self, conn_id: int) -> LocalConnection | None:
        return self._by_id.get(conn_id)

    def connection_to(self, remote: PeerName) -> LocalConnection | None:
        return self._by_remote.get(remote)

    def limit_error(self) -> str | None:
        """Why a further connection would be rejected; None below the limit. A limit of 0 means none."""
        if 0 < self._limit <= len(self._by_id):
            return f"Connection limit reached ({self._limit})"
        return None

    def add(self, connection: LocalConnection) -> None:
        self._by_id[connection.conn_id] = connection
        self._by_remote[connection.remote] = connection
        self._new_version()

    def establish(self, connection: LocalConnection) -> None:
        connection.established = True
        connection.link = connection.link._replace(established=True)
        self._new_version()

    def remove(self, connection: LocalConnection) -> None:
        del self._by_id[connection.conn_id]
        del self._by_remote[connection.remote]
        self._new_version()

    def exceed_version(self, version: int) -> None:
        """Raise our version above that of a previous run."""
        self._peers.put(replace(self.peer, version=version + 1))

    def resolve_short_id_conflict(self, names: Iterable[PeerName]) -> bool:
        """Change our short ID if one of these peers has the same ID and a lower name; True if it changed."""
        ours = self.peer.short_id
        if ours is None or not any(name < self.name and self._peers[name].short_id == ours for name in names):
            return False
        unused = self._peers.unused_short_ids()
        if not unused:
            _log.warning("All short peer IDs are in use; keeping %d, which another peer also uses", ours)
            return False
        chosen = self._rng.choice(unused)
        _log.info("Short peer ID %d belongs to another peer; switching to %d", ours, chosen)
        self._peers.put(replace(self.peer, short_id=chosen, version=self.peer.version + 1))
        return True

    def _new_version(self) -> None:
        links = tuple(connection.link for connection in self._by_id.values())
        self._peers.put(replace(self.peer, version=self.peer.version + 1, links=links))
