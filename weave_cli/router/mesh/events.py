"""Events that a mesh node emits for the runtime to act on."""

from __future__ import annotations

from dataclasses import dataclass

from weave_cli.base.connection_failures import Failure
from weave_cli.base.peer_names import PeerName


@dataclass(frozen=True, slots=True)
class Dial:
    """Connect to `ip:port` and introduce us; report the result with add_connection or dial_failed."""

    address: str


@dataclass(frozen=True, slots=True)
class DataPending:
    """send_pending has data for this connection; emitted once until it is called."""

    conn_id: int


@dataclass(frozen=True, slots=True)
class CloseConnection:
    """Close the connection. The node has already removed it and ignores a later connection_ended."""

    conn_id: int
    failure: Failure
    explanation: bytes = b""
    """A BROADCAST message to send first, which tells the peer the reason."""


@dataclass(frozen=True, slots=True)
class PeersForgotten:
    """These peers left the mesh."""

    names: frozenset[PeerName]


@dataclass(frozen=True, slots=True)
class RoutesChanged:
    """Peers, links or routes may have changed; emitted at most every 100 ms."""


MeshEvent = Dial | DataPending | CloseConnection | PeersForgotten | RoutesChanged
