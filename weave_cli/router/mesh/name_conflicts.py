"""Two hosts with one peer name: one is a copy of the other's disk (docs/protocol/mesh.md#name-conflicts).

The host that has had the name for longer at its address keeps it, the other one stays out of the mesh. All
hosts are told, so that any of them can say what to do. No I/O.
"""

from __future__ import annotations

import ipaddress
import json
import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.names import PeerName, format_peer_name, parse_peer_name
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.mesh.failure_detector import is_silent
from weave_cli.router.mesh.gossip import Gossiper

CHANNEL: Final = "name-conflicts"

#: Features that Go routers ignore: since when we have our name at our address, and the conflicts we know of.
SINCE_FEATURE: Final = "NameSince"
CONFLICTS_FEATURE: Final = "NameConflicts"

#: A conflict is over when nobody has seen both hosts for so long. The copy shows itself more often.
EXPIRY_S: Final = 45.0
#: News of a known conflict are passed on only if they make it last longer by this.
_WORTH_TELLING_S: Final = 5.0
_MAX_CONFLICTS: Final = 32
#: Characters of a nickname that are told, so that all conflicts together fit the next limit.
_MAX_OF_NICKNAME: Final = 64
_MAX_BYTES: Final = 16_384
#: For every number in the news.
_TOO_HIGH: Final = 1 << 64

#: A router that restarted and its earlier connection: the kernel of its host ends that within a second of
#: silence. If packets still arrive on it after this time, its router is alive, too.
_PROOF_S: Final = 2.0
_MARGIN_S: Final = 1.0
_MAX_NEWCOMERS: Final = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class NameConflict:
    """original and copy are addresses; nickname: of the original. since: since when it has had the name
    there, in Unix seconds; None if it does not tell. copy_uid: of the copy's router, which changes
    with each start.
    """

    name: PeerName
    nickname: str = field(compare=False)
    original: str
    copy: str
    since: int | None
    copy_uid: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierConnection:
    """The earlier connection of a peer that introduces itself again with another uid. silence: seconds since
    its last packet, and how many of ours it has not answered; None if unknown.
    """

    address: str
    nickname: str
    uid: int
    since: int | None
    silence: tuple[float, int] | None


class DuplicateNameDetector:
    """Tells two routers with one name from one that restarted."""

    def __init__(self) -> None:
        self._first_seen: dict[tuple[PeerName, int], float] = {}

    def are_both_alive(
        self, name: PeerName, uid: int, silence: tuple[float, int] | None, now: float
    ) -> bool | None:
        """Whether the earlier connection is alive, too; None if that shows only when the newcomer returns."""
        if silence is None or is_silent(*silence):
            return False
        waited_s = now - self._first_seen.setdefault((name, uid), now)
        while len(self._first_seen) > _MAX_NEWCOMERS:
            del self._first_seen[next(iter(self._first_seen))]
        return None if waited_s < _PROOF_S else silence[0] < waited_s - _MARGIN_S


class ConflictNews:
    """Conflicts with the time at which both hosts were seen last. Only ages travel, as clocks differ."""

    def __init__(self, seen: Mapping[NameConflict, float]) -> None:
        self.seen = seen

    def merge(self, other: Self) -> Self:
        return type(self)({**self.seen, **other.seen})

    def split(self) -> tuple[Self]:
        return (self,)

    def encode(self, now: float) -> bytes:
        return encode_conflicts(self.seen, now).encode()


class NameConflicts(Gossiper):
    """All conflicts in the mesh. `since`: since when we have our name at our address."""

    def __init__(self, us: PeerName, uid: int, since: int) -> None:
        self._us = us
        self._uid = uid
        self.since = since
        self._seen: dict[NameConflict, float] = {}
        #: When conflicts ended, lest late news of others bring them back.
        self._ended: dict[NameConflict, float] = {}

    def note(self, conflict: NameConflict, now: float) -> None:
        """We have seen both hosts just now."""
        if news := self._learn({conflict: now}, now):
            self.channel.broadcast(news)

    def current(self, now: float) -> tuple[NameConflict, ...]:
        # A time in the future is from before the clock was set back.
        for conflict in [one for one, seen in self._seen.items() if abs(now - seen) > EXPIRY_S]:
            del self._seen[conflict]
        return tuple(self._seen)

    def end(self, address: str, name: PeerName, now: float) -> None:
        """The host at this address introduced itself by this name: if it was a copy, it has its own now."""
        for conflict in self.current(now):
            if conflict.copy == address and conflict.name != name:
                self._ended[conflict] = now
                del self._seen[conflict]

    def against_us(self, now: float) -> NameConflict | None:
        """The conflict in which this host is the copy."""
        ours = (one for one in self.current(now) if one.name == self._us)
        # Both have the same `since` if the copy has the same address, behind another NAT.
        return next((one for one in ours if one.since != self.since or one.copy_uid == self._uid), None)

    def features(self, now: float) -> dict[str, str]:
        """What to say when we introduce ourselves. A copy is refused, so it learns of it in no other way."""
        features = {SINCE_FEATURE: str(self.since)}
        if self.current(now):
            features[CONFLICTS_FEATURE] = encode_conflicts(self._seen, now)
        return features

    def learn_from(self, features: Mapping[str, str], now: float) -> None:
        """Raises RemoteProtocolError."""
        if told := features.get(CONFLICTS_FEATURE):
            self._learn(decode_conflicts(told.encode(), now), now)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> ConflictNews | None:
        return self._learn(decode_conflicts(data, now), now)

    def on_gossip(self, data: bytes, now: float) -> ConflictNews | None:
        return self._learn(decode_conflicts(data, now), now)

    def complete_state(self, now: float) -> ConflictNews | None:
        return ConflictNews(dict(self._seen)) if self.current(now) else None

    def _learn(self, told: Mapping[NameConflict, float], now: float) -> ConflictNews | None:
        """Returns what was new."""
        self._ended = {conflict: end for conflict, end in self._ended.items() if 0 <= now - end <= EXPIRY_S}
        news = {
            conflict: seen
            for conflict, seen in told.items()
            if now - seen <= EXPIRY_S
            and seen > self._seen.get(conflict, 0.0) + _WORTH_TELLING_S
            and seen > self._ended.get(conflict, 0.0)
        }
        self.current(now)
        room = _MAX_CONFLICTS - len(self._seen.keys() - news.keys())
        news = dict(list(news.items())[:room])
        for conflict, seen in news.items():
            self._seen.pop(conflict, None)  # its copy may have restarted
            self._seen[conflict] = seen
        return ConflictNews(news) if news else None


def has_had_name_longer(ours: int, theirs: int | None) -> bool | None:
    """Whether the first of two hosts keeps their name, by since when they have had it; None if unknown."""
    return None if theirs is None or ours == theirs else ours < theirs


def read_since(features: Mapping[str, str]) -> int | None:
    text = features.get(SINCE_FEATURE, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) < 16 else None


def encode_conflicts(seen: Mapping[NameConflict, float], now: float) -> str:
    told = [
        {
            "name": format_peer_name(one.name),
            "nickname": one.nickname[:_MAX_OF_NICKNAME],
            **_encode_address("original", one.original),
            **_encode_address("copy", one.copy),
            "since": one.since,
            "copyUid": one.copy_uid,
            "age": max(0, math.ceil(now - when)),
        }
        for one, when in list(seen.items())[-_MAX_CONFLICTS:]
    ]
    return json.dumps(told, separators=(",", ":"), ensure_ascii=False)


def _encode_address(key: str, ip: str) -> dict[str, str]:
    """Earlier releases close the connection for anything but IPv4 under that key."""
    return {key: "0.0.0.0", f"{key}6": ip} if is_ipv6(ip) else {key: ip}


def _decode_address(ipv4: str, ipv6: object) -> str:
    """Raises ValueError."""
    return escape_line(
        str(ipaddress.IPv6Address(ipv6) if isinstance(ipv6, str) else ipaddress.IPv4Address(ipv4))
    )


def decode_conflicts(data: bytes, now: float) -> dict[NameConflict, float]:
    """Raises RemoteProtocolError."""
    if len(data) > _MAX_BYTES:
        raise RemoteProtocolError(f"message about name conflicts has {len(data)} bytes")
    try:
        told = json.loads(data)
    except (ValueError, RecursionError):
        raise RemoteProtocolError("message about name conflicts is not JSON") from None
    if not isinstance(told, list):
        raise RemoteProtocolError("message about name conflicts is not a list")
    return dict(_read_all(told, now))


def _read_all(told: Iterable[Any], now: float) -> Iterator[tuple[NameConflict, float]]:
    for one in told:
        match one:
            case {
                "name": str(name),
                "nickname": str(nickname),
                "original": str(original),
                "copy": str(copy),
                "since": int() | None as since,
                "copyUid": int(copy_uid),
                "age": int(age),
            } if 0 <= age < _TOO_HIGH and 0 <= copy_uid < _TOO_HIGH and 0 <= (since or 0) < _TOO_HIGH:
                try:
                    conflict = NameConflict(
                        name=parse_peer_name(name),
                        nickname=escape_line(nickname),
                        original=_decode_address(original, one.get("original6")),
                        copy=_decode_address(copy, one.get("copy6")),
                        since=since,
                        copy_uid=copy_uid,
                    )
                except (UsageError, ValueError) as error:
                    raise RemoteProtocolError(f"malformed name conflict: {error}") from None
                yield conflict, now - age
            case _:
                raise RemoteProtocolError(f"malformed name conflict: {one!r:.80}")
