"""Gossip channel `rejections` (docs/protocol/mesh.md#rejections): peers that run but cannot stay connected.

Only the direct neighbours of such a peer see the reason. Without this channel, all other hosts would consider
it stopped and offer to take over addresses that its containers still use.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, Self

from weave_cli.base.connection_failures import (
    MIN_RELEASE,
    Failure,
    FailureCode,
    MergeObstacle,
    MeshSide,
    MeshSides,
)
from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router.wire.messages import Gossip, encode_gossip

CHANNEL: Final = "rejections"

#: A rejection expires after this time; a peer that is still running reconnects within 90 s.
_LIFETIME_S: Final = 180.0
#: An incompatible peer is dropped within this time, because its first gossip reveals the problem.
PROBATION_S: Final = 5.0
_MAX_PEERS: Final = 200
_MAX_MESSAGE_LENGTH: Final = 300
_NUMBERS: Final = range(1 - (1 << 64), 1 << 64)


@dataclass(slots=True)
class Rejection:
    """Why a peer was dropped, and when that happened first and last."""

    failure: Failure
    #: Empty if only other routers saw the peer.
    ip: str
    first_at: float
    last_at: float
    #: When the peer entered the topology; None while it is not in it.
    known_at: float | None = None


@dataclass(frozen=True, slots=True)
class _Update(GossipData):
    failures: Mapping[PeerName, Failure]

    def merge(self, other: Self) -> Self:
        return type(self)(dict([*self.failures.items(), *other.failures.items()][-_MAX_PEERS:]))

    def encode(self, now: float) -> bytes:
        peers = {
            format_peer_name(name): {
                "code": failure.code,
                "message": failure.message,
                "skew": failure.skew_s,
                "meshes": failure.sides,
            }
            for name, failure in self.failures.items()
        }
        return json.dumps({"peers": peers}).encode()


def _decode(data: bytes) -> _Update:
    """Decode a message about rejected peers.

    Raises RemoteProtocolError for a malformed message. Unknown keys are ignored.
    """
    try:
        peers = Json.parse(data)["peers"].table(max_items=_MAX_PEERS)
        return _Update({parse_peer_name(name): _decode_failure(row) for name, row in peers.items()})
    except (ValueError, UsageError):
        raise RemoteProtocolError("malformed list of rejected peers") from None


def _decode_failure(row: Json) -> Failure:
    skew = row["skew"]
    meshes = row.get("meshes")
    return Failure(
        row["message"].text()[:_MAX_MESSAGE_LENGTH],
        FailureCode(row["code"].text()),
        skew_s=None if skew.is_null else skew.integer(_NUMBERS),
        sides=None if meshes.is_null else _decode_sides(meshes),
    )


def _decode_sides(meshes: Json) -> MeshSides:
    ours, theirs, is_ours_smaller = meshes.row(3)
    return MeshSides(_decode_side(ours), _decode_side(theirs), is_ours_smaller.boolean())


def _decode_side(side: Json) -> MeshSide:
    addresses, obstacle = side.row(2)
    return MeshSide(addresses.integer(_NUMBERS), MergeObstacle(obstacle.text()))


def explain_address_conflict(us: PeerName, now: float) -> bytes:
    """Return the broadcast by which this host reports itself: the others cannot see the conflict."""
    failure = Failure("its addresses were taken over: run 'weave rejoin' there", FailureCode.PEER_MUST_REJOIN)
    return _report_ourselves(us, failure, now)


def explain_old_release(us: PeerName, now: float) -> bytes:
    """Return the broadcast that tells a refused router why. It shows the message of an unknown code."""
    return _report_ourselves(us, Failure(f"it needs weave {MIN_RELEASE} or later on the other hosts"), now)


def _report_ourselves(us: PeerName, failure: Failure, now: float) -> bytes:
    return encode_gossip(Gossip(CHANNEL, us, _Update({us: failure}).encode(now)))


class Rejections(Gossiper):
    """Recent rejections by any router. `is_known` returns whether a peer is in the topology."""

    def __init__(self, is_known: Callable[[PeerName], bool]) -> None:
        self._is_known = is_known
        self._rejections: dict[PeerName, Rejection] = {}

    def add(self, name: PeerName, ip: str, failure: Failure, now: float) -> None:
        """Record and broadcast that our connection to this peer ended because of an incompatibility."""
        failure = replace(failure, message=failure.message[:_MAX_MESSAGE_LENGTH])
        self._record(name, ip, failure, now)
        self.channel.broadcast(_Update({name: failure}))

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> _Update | None:
        update = _decode(data)
        # The neighbours of a peer that reports itself disagree about its links, so their relays form loops.
        is_repeated = source in update.failures and self.find_explanation(source, now - PROBATION_S)
        for name, failure in update.failures.items():
            self._record(name, "", failure, now)
        return None if is_repeated else update

    def find_explanation(self, name: PeerName, since: float) -> Failure | None:
        """The reason that the peer has given for closing its connections, at this time or later."""
        rejection = self._rejections.get(name)
        if rejection is None or rejection.last_at < since:
            return None
        return rejection.failure if rejection.failure.code is FailureCode.PEER_MUST_REJOIN else None

    def is_recent(self, name: PeerName, now: float) -> bool:
        return name in self._rejections and now - self._rejections[name].last_at < _LIFETIME_S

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
        """Drop the rejections of peers that outlasted the probation: they left for another reason."""
        for name in names:
            rejection = self._rejections.get(name)
            if rejection is None or rejection.known_at is None:
                continue
            if now - max(rejection.known_at, rejection.last_at) > PROBATION_S:
                del self._rejections[name]
            rejection.known_at = None

    def _record(self, name: PeerName, ip: str, failure: Failure, now: float) -> None:
        first_at = now
        if (previous := self._rejections.pop(name, None)) and now - previous.last_at < _LIFETIME_S:
            first_at = previous.first_at
            ip = ip or previous.ip
        self._rejections[name] = Rejection(failure, ip, first_at, now, now if self._is_known(name) else None)
        if len(self._rejections) > _MAX_PEERS:
            del self._rejections[next(iter(self._rejections))]
