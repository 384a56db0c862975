"""Gossip channel `rejections` (docs/protocol/mesh.md#rejections): peers that run but cannot stay connected.

Only the hosts that such a peer talks to see why. To all others it would look stopped, and they would offer to
take over addresses that its containers still use. No I/O.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.mesh.gossip import Gossiper

CHANNEL: Final = "rejections"

#: A rejection expires after this time; a peer that still runs tries again within 90 s.
_LIFETIME_S: Final = 180.0
#: An incompatible peer is dropped sooner, as the first gossip on a connection shows the problem.
PROBATION_S: Final = 5.0
_MAX_PEERS: Final = 200
_MAX_REASON_LENGTH: Final = 300


@dataclass(slots=True)
class Rejection:
    """ip: empty if only other routers saw the peer. known_at: since when it is in the mesh, if it is."""

    reason: str
    ip: str
    first_at: float
    last_at: float
    known_at: float | None = None


@dataclass(frozen=True, slots=True)
class _Message:
    """Implements GossipData."""

    reasons: Mapping[PeerName, str]

    def merge(self, other: Self) -> Self:
        return type(self)(dict([*self.reasons.items(), *other.reasons.items()][-_MAX_PEERS:]))

    def split(self) -> Sequence[Self]:
        return (self,)

    def encode(self, now: float) -> bytes:
        reasons = {format_peer_name(name): reason for name, reason in self.reasons.items()}
        return json.dumps({"peers": reasons}).encode()


def _decode(data: bytes) -> _Message:
    """Raises RemoteProtocolError for a malformed message. Unknown keys are ignored."""
    try:
        match json.loads(data):
            case {"peers": dict(peers)} if len(peers) <= _MAX_PEERS:
                if all(isinstance(reason, str) for reason in peers.values()):
                    return _Message(
                        {parse_peer_name(name): text[:_MAX_REASON_LENGTH] for name, text in peers.items()}
                    )
    except (ValueError, RecursionError, UsageError):
        pass
    raise RemoteProtocolError("malformed list of rejected peers")


class Rejections(Gossiper):
    """`is_known`: whether a peer is in the mesh."""

    def __init__(self, is_known: Callable[[PeerName], bool]) -> None:
        self._is_known = is_known
        self._rejections: dict[PeerName, Rejection] = {}

    def add(self, name: PeerName, ip: str, reason: str, now: float) -> None:
        """Our connection to this peer ended because the two are incompatible."""
        reason = reason[:_MAX_REASON_LENGTH]
        self._record(name, ip, reason, now)
        self.channel.broadcast(_Message({name: reason}))

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> _Message:
        message = _decode(data)
        for name, reason in message.reasons.items():
            self._record(name, "", reason, now)
        return message

    def current(self, now: float) -> dict[PeerName, Rejection]:
        """Recent rejections of peers that are not in the mesh."""
        return {
            name: rejection
            for name, rejection in self._rejections.items()
            if now - rejection.last_at < _LIFETIME_S and not self._is_known(name)
        }

    def topology_changed(self, now: float) -> None:
        for name, rejection in self._rejections.items():
            if rejection.known_at is None and self._is_known(name):
                rejection.known_at = now

    def peers_forgotten(self, names: Iterable[PeerName], now: float) -> None:
        """A peer that stayed in the mesh for a while after its rejection has left for another reason."""
        for name in names:
            rejection = self._rejections.get(name)
            if rejection is None or rejection.known_at is None:
                continue
            if now - max(rejection.known_at, rejection.last_at) > PROBATION_S:
                del self._rejections[name]
            rejection.known_at = None

    def set_back(self, by_s: float) -> None:
        for rejection in self._rejections.values():
            rejection.first_at -= by_s
            rejection.last_at -= by_s
            if rejection.known_at is not None:
                rejection.known_at -= by_s

    def _record(self, name: PeerName, ip: str, reason: str, now: float) -> None:
        first_at = now
        if (before := self._rejections.pop(name, None)) and now - before.last_at < _LIFETIME_S:
            first_at, ip = before.first_at, ip or before.ip
        self._rejections[name] = Rejection(reason, ip, first_at, now, now if self._is_known(name) else None)
        if len(self._rejections) > _MAX_PEERS:
            del self._rejections[next(iter(self._rejections))]
