"""Messages of the gossip channel `merging` (docs/protocol/merging.md#messages)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

from weave_cli.base.connection_failures import MergeObstacle
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.router.ipam.messages import RING, decode_ring, encode_ring
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import Latest
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BOOL, STRING, UINT, SliceOf, StructOf
from weave_cli.router.wire.messages import decode_peer

CHANNEL: Final = "merging"
MAX_LEVEL: Final = (1 << 62) - 1

_MESSAGE: Final = StructOf(
    "MergeMessage",
    (
        *(("Kind", UINT), ("Seeds", SliceOf(UINT)), ("Level", UINT), ("Round", UINT), ("Ring", RING)),
        *(("Members", SliceOf(UINT)), ("Offered", BOOL), ("Obstacle", STRING)),
    ),
    optional=frozenset({"Ring"}),
)


class Kind(IntEnum):
    """Two kinds describe meshes; the others are the steps of a two-phase commit."""

    STATUS = 0
    SIGHTING = 1
    PREPARE = 2
    PROMISE = 3
    REFUSE = 4
    COMMIT = 5
    ABORT = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """A message from a host whose ring has these `seeds`.

    In SIGHTING and COMMIT, the other fields describe the other mesh; otherwise the sender's.
    """

    kind: Kind
    seeds: tuple[PeerName, ...]
    level: int = 0
    round: int = 0
    ring: Ring | None = None
    members: frozenset[PeerName] = frozenset()
    """Hosts that are known to have the ring; not necessarily all of them."""
    is_offered: bool = False
    """Whether other meshes may adopt the ring."""
    obstacle: MergeObstacle = MergeObstacle.NONE


def encode_message(message: Message) -> bytes:
    value: dict[str, Any] = {
        "Kind": int(message.kind),
        "Seeds": list(message.seeds),
        "Level": message.level,
        "Round": message.round,
        "Members": sorted(message.members),
        "Offered": message.is_offered,
        "Obstacle": message.obstacle.value,
    }
    if message.ring is not None:
        value["Ring"] = encode_ring(message.ring, UNKNOWN_PEER)
    return encode_stream((_MESSAGE, value))


def decode_message(data: bytes) -> Message:
    """Decode a message of the merge protocol. Raises RemoteProtocolError."""
    (value,) = decode_stream(data, _MESSAGE)
    if value["Kind"] > max(Kind) or value["Level"] > MAX_LEVEL or not value["Seeds"]:
        raise RemoteProtocolError("malformed merge message")
    return Message(
        kind=Kind(value["Kind"]),
        seeds=tuple(map(decode_peer, value["Seeds"])),
        level=value["Level"],
        round=value["Round"],
        ring=None if value["Ring"] is None else check_complete(decode_ring(value["Ring"])),
        members=frozenset(map(decode_peer, value["Members"])),
        is_offered=value["Offered"],
        obstacle=MergeObstacle(value["Obstacle"]),
    )


def check_complete(ring: Ring) -> Ring:
    """Return the ring if it could replace ours. Raises RemoteProtocolError."""
    ring.check()
    if ring.is_empty or not ring.seeds or list(ring.seeds) != sorted(set(ring.seeds)):
        raise RemoteProtocolError("ring without entries, or with invalid seeds")
    return ring


def as_gossip(message: Message) -> Latest:
    """Queued messages of one kind replace each other."""
    return Latest({message.kind: encode_message(message)})
