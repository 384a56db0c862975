"""Our own connections, and our description in the peer table."""

from __future__ import annotations

import logging
import random
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Link, Peer, PeerTable

_log = logging.getLogger(__name__)


@dataclass(slots=True, eq=False, kw_only=True)
class LocalConnection:
    """A connection after the introduction. `uid` is the same at both ends and decides between duplicates."""

    conn_id: int
    remote: PeerName
    remote_uid: int
    address: str
    outbound: bool
    uid: int
    outbox: Outbox
    established: bool = False
    #: Does the remote send its own changes to all of its neighbours, as we do?
    sends_to_all: bool = False
    #: Since when the remote has its name at its address, in Unix seconds; None if it does not tell.
    name_since: int | None = None
    #: Where the remote says that it listens in the other address family; empty if it does not tell.
    other_address: str = ""
    #: Was it dialled at an address that a user named? None if the remote does not tell.
    is_named: bool | None = None
    #: The remote's clock minus ours at the introduction; 0 if it does not tell.
    clock_skew_s: int = 0
    introduced_at: float = 0.0
    #: Does it only shorten routes, between peers that have several other connections?
    is_shortcut: bool = False
    #: Has the remote's description listed it?
    was_announced: bool = False
    #: The connection as described to other peers.
    link: Link = field(init=False)

    def __post_init__(self) -> None:
        self.link = Link(
            remote=self.remote, address=self.address, outbound=self.outbound, established=self.established
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """Whether to add a connection, and which existing one to close for it."""

    loser: LocalConnection | None = None
    refusal: str | None = None


class LocalPeer:
    """The only writer of our entry in `peers`."""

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
    def connections(self) -> Iterable[LocalConnection]:
        return self._by_id.values()

    def connection(self, conn_id: int) -> LocalConnection | None:
        return self._by_id.get(conn_id)

    def connection_to(self, remote: PeerName) -> LocalConnection | None:
        return self._by_remote.get(remote)

    def is_connected_to(self, remote: PeerName) -> bool:
        return remote in self._by_remote

    def limit_problem(self) -> str | None:
        """Why another connection is refused; None below the limit. 0 means no limit."""
        if 0 < self._limit <= len(self._by_id):
            return f"Connection limit reached ({self._limit})"
        return None

    def decide(self, candidate: LocalConnection, remote: Peer, *, is_old_silent: bool = False) -> Decision:
        """Decide which of two connections to a peer stays (docs/protocol/mesh.md#duplicate-connections).

        Both ends decide alike: a named address wins over a discovered one, then the lowest UID. But a
        restarted remote does not know the old connection, so that one is closed; and so is one that gets no
        response any more.
        """
        old = self._by_remote.get(candidate.remote)
        if old is None:
            return Decision(refusal=self.limit_problem())
        problem = f"Multiple connections to {remote} added to {self.peer}"
        new_rank, old_rank = ((not each.is_named, each.uid) for each in (candidate, old))
        if is_old_silent or candidate.remote_uid != old.remote_uid or new_rank < old_rank:
            return Decision(loser=old)
        if new_rank == old_rank:
            return Decision(loser=old, refusal=problem)
        return Decision(refusal=problem)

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
        """Raise our version above that of an earlier run."""
        self._peers.put(replace(self.peer, version=version + 1))

    def resolve_short_id_conflict(self, names: Iterable[PeerName]) -> bool:
        """Change our short id if one of these peers has it, too, and a lower name; True if it changed."""
        ours = self.peer.short_id
        if ours is None or not any(one < self.name and self._peers[one].short_id == ours for one in names):
            return False
        chosen = self._choose_short_id()
        if chosen is None:
            _log.warning("All short peer ids are in use; keeping %d, which is not ours alone", ours)
            return False
        _log.info("Short peer id %d belongs to another peer; taking %d", ours, chosen)
        self._peers.put(replace(self.peer, short_id=chosen, version=self.peer.version + 1))
        return True

    def _choose_short_id(self) -> int | None:
        free = self._peers.unused_short_ids()
        return self._rng.choice(free) if free else None

    def _new_version(self) -> None:
        links = tuple(connection.link for connection in self._by_id.values())
        self._peers.put(replace(self.peer, version=self.peer.version + 1, links=links))
