"""Two hosts with the same peer name, after a disk was cloned (docs/protocol/mesh.md#name-conflicts).

The host that has had the name at its address for longer is the original and keeps it. Nothing else tells them
apart: not the machine ID, the system UUID, or which of them connected first. The copy stays out of the mesh.
The conflict is gossiped, so that every host can report it.
"""

from __future__ import annotations

import ipaddress
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError, format_compact
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.mesh.failure_detector import is_silent
from weave_cli.router.mesh.gossip import GossipData, Gossiper

CHANNEL: Final = "name-conflicts"

#: Features that Go routers ignore: since when we have had our name at our address, and the known conflicts.
SINCE_FEATURE: Final = "NameSince"
CONFLICTS_FEATURE: Final = "NameConflicts"

#: A conflict expires when no router has seen both hosts for this long. The copy reconnects more often.
EXPIRY_S: Final = 45.0
#: An update of a known conflict is relayed only if it extends the expiry by more than this.
_MIN_EXTENSION_S: Final = 5.0
_MAX_CONFLICTS: Final = 32
#: Nicknames are truncated to this many characters, so that all conflicts together fit in _MAX_BYTES.
_MAX_NICKNAME_LENGTH: Final = 64
_MAX_BYTES: Final = 16_384
#: The range of every number in a message.
_NUMBERS: Final = range(1 << 64)

#: After a router restarts, its host's kernel resets the old connection within a second of idle time. If
#: packets still arrive on it after this many seconds, the old router is still running.
_PROOF_S: Final = 2.0
_MARGIN_S: Final = 1.0
_MAX_NEWCOMERS: Final = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class NameConflict:
    """A copy of a host that uses the original's peer name.

    `original` and `copy` are IP addresses. `nickname` is the original's, and `since` is the Unix time since
    which it has had the name at that address (None if not reported). `copy_uid` changes each time the copy's
    router starts.
    """

    name: PeerName
    nickname: str = field(compare=False)
    original: str
    copy: str
    since: int | None
    copy_uid: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class NameHolder:
    """One of two routers with the same name. `since` is as in NameConflict."""

    address: str
    nickname: str
    uid: int
    since: int | None

    def is_older_than(self, other: NameHolder) -> bool:
        """Whether this host is known to have had the name for longer than the other."""
        return self.since is not None and other.since is not None and self.since < other.since


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierConnection(NameHolder):
    """The existing connection of a peer that introduces itself again with another UID.

    `silence` is (seconds since its last packet, our unacknowledged packets), or None if unknown.
    """

    silence: tuple[float, int] | None


class DuplicateNameDetector:
    """Distinguishes two routers with the same name from one router that restarted."""

    def __init__(self) -> None:
        self._first_seen: dict[tuple[PeerName, int], float] = {}

    def are_both_alive(
        self, name: PeerName, uid: int, silence: tuple[float, int] | None, now: float
    ) -> bool | None:
        """Whether the earlier connection is still alive; None if undecided until the new router retries."""
        if silence is None or is_silent(*silence):
            return False
        waited_s = now - self._first_seen.setdefault((name, uid), now)
        while len(self._first_seen) > _MAX_NEWCOMERS:
            del self._first_seen[next(iter(self._first_seen))]
        return None if waited_s < _PROOF_S else silence[0] < waited_s - _MARGIN_S


class ConflictUpdate(GossipData):
    """Conflicts with the time when both hosts were last seen. Sent as ages, because clocks differ."""

    def __init__(self, seen: Mapping[NameConflict, float]) -> None:
        self.seen = seen

    def merge(self, other: Self) -> Self:
        return type(self)({**self.seen, **other.seen})

    def encode(self, now: float) -> bytes:
        return encode_conflicts(self.seen, now).encode()


class NameConflicts(Gossiper):
    """All conflicts in the mesh. `since` is when this host got its name at its address."""

    def __init__(self, us: PeerName, uid: int, since: int) -> None:
        self._us = us
        self._uid = uid
        self.since = since
        self._seen: dict[NameConflict, float] = {}
        #: When conflicts ended, so that delayed gossip does not bring them back.
        self._ended: dict[NameConflict, float] = {}

    def note(self, conflict: NameConflict, now: float) -> None:
        """Record and broadcast that both hosts were just seen."""
        if update := self._learn({conflict: now}, now):
            self.channel.broadcast(update)

    def current(self, now: float) -> tuple[NameConflict, ...]:
        for conflict in [key for key, seen in self._seen.items() if now - seen > EXPIRY_S]:
            del self._seen[conflict]
        return tuple(self._seen)

    def end(self, address: str, name: PeerName, now: float) -> None:
        """End the conflict of a former copy at this address that now introduces itself by another name."""
        for conflict in self.current(now):
            if conflict.copy == address and conflict.name != name:
                self._ended[conflict] = now
                del self._seen[conflict]

    def find_own_conflict(self, now: float) -> NameConflict | None:
        """The conflict in which this host is the copy."""
        ours = (conflict for conflict in self.current(now) if conflict.name == self._us)
        # Both have the same `since` if the copy has the same address behind another NAT.
        return next(
            (conflict for conflict in ours if conflict.since != self.since or conflict.copy_uid == self._uid),
            None,
        )

    def features(self, now: float) -> dict[str, str]:
        """Features for our introduction: the only way for a rejected copy to learn of the conflict."""
        features = {SINCE_FEATURE: str(self.since)}
        if self.current(now):
            features[CONFLICTS_FEATURE] = encode_conflicts(self._seen, now)
        return features

    def learn_from(self, features: Mapping[str, str], now: float) -> None:
        """Apply the conflicts in a peer's features. Raises RemoteProtocolError."""
        if text := features.get(CONFLICTS_FEATURE):
            self._learn(decode_conflicts(text.encode(), now), now)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> ConflictUpdate | None:
        return self._learn(decode_conflicts(data, now), now)

    def on_gossip(self, data: bytes, now: float) -> ConflictUpdate | None:
        return self._learn(decode_conflicts(data, now), now)

    def complete_state(self, now: float) -> ConflictUpdate | None:
        return ConflictUpdate(dict(self._seen)) if self.current(now) else None

    def _learn(self, received: Mapping[NameConflict, float], now: float) -> ConflictUpdate | None:
        """Store the conflicts and return those that were new."""
        self._ended = {conflict: end for conflict, end in self._ended.items() if now - end <= EXPIRY_S}
        update = {
            conflict: seen
            for conflict, seen in received.items()
            if now - seen <= EXPIRY_S
            and seen > self._seen.get(conflict, 0.0) + _MIN_EXTENSION_S
            and seen > self._ended.get(conflict, 0.0)
        }
        self.current(now)
        capacity = _MAX_CONFLICTS - len(self._seen.keys() - update.keys())
        update = dict(list(update.items())[:capacity])
        for conflict, seen in update.items():
            self._seen.pop(conflict, None)  # its copy may have restarted
            self._seen[conflict] = seen
        return ConflictUpdate(update) if update else None


def read_since(features: Mapping[str, str]) -> int | None:
    text = features.get(SINCE_FEATURE, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) < 16 else None


def encode_conflicts(seen: Mapping[NameConflict, float], now: float) -> str:
    rows = [
        {
            "name": format_peer_name(conflict.name),
            "nickname": conflict.nickname[:_MAX_NICKNAME_LENGTH],
            **_encode_address("original", conflict.original),
            **_encode_address("copy", conflict.copy),
            "since": conflict.since,
            "copyUid": conflict.copy_uid,
            "age": max(0, math.ceil(now - when)),
        }
        for conflict, when in list(seen.items())[-_MAX_CONFLICTS:]
    ]
    return format_compact(rows)


def _encode_address(key: str, ip: str) -> dict[str, str]:
    """Encode an IP address as message fields, with a separate key for IPv6.

    The receiver closes the connection if the original key holds anything but an IPv4 address.
    """
    return {key: "0.0.0.0", f"{key}6": ip} if is_ipv6(ip) else {key: ip}


def _decode_address(ipv4: str, ipv6: str | None) -> str:
    """Decode an IP address from its message fields. Raises ValueError."""
    address = ipaddress.IPv4Address(ipv4) if ipv6 is None else ipaddress.IPv6Address(ipv6)
    return escape_line(str(address))


def decode_conflicts(data: bytes, now: float) -> dict[NameConflict, float]:
    """Decode a message about peer name conflicts. Raises RemoteProtocolError."""
    if len(data) > _MAX_BYTES:
        raise RemoteProtocolError(f"message about name conflicts is too long: {len(data)} bytes")
    try:
        rows = Json.parse(data).elements()
    except JsonSyntaxError:
        raise RemoteProtocolError("message about name conflicts is not valid JSON") from None
    except JsonError:
        raise RemoteProtocolError("message about name conflicts is not a list") from None
    return dict(_decode_row(row, now) for row in rows)


def _decode_row(row: Json, now: float) -> tuple[NameConflict, float]:
    try:
        name = row["name"].text()
        nickname = row["nickname"].text()
        original = row["original"].text()
        copy = row["copy"].text()
        since = None if row["since"].is_null else row["since"].integer(_NUMBERS)
        copy_uid = row["copyUid"].integer(_NUMBERS)
        age = row["age"].integer(_NUMBERS)
        conflict = NameConflict(
            name=parse_peer_name(name),
            nickname=escape_line(nickname),
            original=_decode_address(original, row.get("original6").read_or(Json.text, None)),
            copy=_decode_address(copy, row.get("copy6").read_or(Json.text, None)),
            since=since,
            copy_uid=copy_uid,
        )
    except JsonError:
        raise RemoteProtocolError(f"malformed name conflict: {row!r:.80}") from None
    except (UsageError, ValueError) as error:
        raise RemoteProtocolError(f"malformed name conflict: {error}") from None
    return conflict, now - age
