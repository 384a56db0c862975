"""Gossip channel `mtu` (docs/protocol/overlay.md#mtu-announcements): the MTU that each router allows. No I/O.

Entries are keyed by UID, so they never apply to a later run of a router.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError, encode_compact
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData, Gossiper

CHANNEL: Final = "mtu"

_MAX_HOSTS: Final = 2048
_UINT16: Final = range(1 << 16)
_UINT64: Final = range(1 << 64)


class Announcement(NamedTuple):
    """What a router tells all others.

    limit: the largest MTU that it can agree to. mtu: the one that it uses. is_explicit: that is WEAVE_MTU.
    has_ipv6: its containers get IPv6 addresses. kept: the MTU that its running containers may keep,
    usually for lack of a plugin; otherwise 0.
    """

    limit: int
    mtu: int
    is_explicit: bool = False
    has_ipv6: bool = False
    kept: int = 0


class _Entry(NamedTuple):
    version: int
    announcement: Announcement


@dataclass(frozen=True, slots=True)
class _Update(GossipData):
    entries: Mapping[int, _Entry]

    def merge(self, other: Self) -> Self:
        newest = {uid: max(entry, self.entries.get(uid, entry)) for uid, entry in other.entries.items()}
        return type(self)(dict([*{**self.entries, **newest}.items()][:_MAX_HOSTS]))

    def encode(self, now: float) -> bytes:
        hosts = [_encode_host(uid, entry) for uid, entry in self.entries.items()]
        return encode_compact({"hosts": hosts})


def _encode_host(uid: int, entry: _Entry) -> dict[str, int]:
    announcement = entry.announcement
    return {
        "uid": uid,
        "version": entry.version,
        "limit": announcement.limit,
        "mtu": announcement.mtu,
        "is_explicit": announcement.is_explicit,
        "has_ipv6": announcement.has_ipv6,
        "kept": announcement.kept,
    }


def _decode(data: bytes) -> dict[int, _Entry]:
    """Raises RemoteProtocolError for a malformed message. Unknown keys are ignored."""
    try:
        return dict(map(_decode_host, Json.parse(data)["hosts"].elements(max_items=_MAX_HOSTS)))
    except JsonError as error:
        raise RemoteProtocolError("malformed message on the channel mtu") from error


def _decode_host(row: Json) -> tuple[int, _Entry]:
    announcement = Announcement(
        limit=row["limit"].integer(_UINT16),
        mtu=row["mtu"].integer(_UINT16),
        is_explicit=row.get("is_explicit").is_true,
        has_ipv6=row.get("has_ipv6").is_true,
        kept=row["kept"].integer(_UINT16),
    )
    return row["uid"].integer(_UINT64), _Entry(row["version"].integer(_UINT64), announcement)


class MtuChannel(Gossiper):
    """The latest announcement of each router."""

    def __init__(
        self, uid: int, list_uids: Callable[[], Collection[int]], on_change: Callable[[], None]
    ) -> None:
        """list_uids: returns the UIDs in the topology. on_change: another router has announced something."""
        self._uid = uid
        self._list_uids = list_uids
        self._on_change = on_change
        self._known = _Update({})
        self._own: _Entry | None = None

    def find(self, uid: int) -> Announcement | None:
        entry = self._known.entries.get(uid)
        return None if entry is None else entry.announcement

    def announce(self, announcement: Announcement) -> bool:
        """Describe this host. Returns whether that was a change."""
        if self._own is not None and self._own.announcement == announcement:
            return False
        self._own = _Entry(1 if self._own is None else self._own.version + 1, announcement)
        update = _Update({self._uid: self._own})
        self.channel.broadcast(update)
        self.channel.gossip(update)  # a new neighbour may have no broadcast route for us yet
        return True

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> _Update:
        entries = _decode(data)
        self._learn(entries)
        return _Update(entries)

    def on_gossip(self, data: bytes, now: float) -> _Update | None:
        new = self._learn(_decode(data))
        return _Update(new) if new else None

    def complete_state(self, now: float) -> _Update | None:
        return None if self._own is None else _Update({self._uid: self._own}).merge(self._known)

    def periodic_state(self, neighbour: PeerName, now: float) -> _Update | None:
        # Pruned only now, because an entry may arrive before the description of its peer.
        current = self._known.entries.keys() & self._list_uids()
        self._known = _Update({uid: self._known.entries[uid] for uid in current})
        return self.complete_state(now)

    def _learn(self, entries: Mapping[int, _Entry]) -> dict[int, _Entry]:
        """Apply the entries about other routers, and return those that were new."""
        before = self._known.entries
        others = {uid: entry for uid, entry in entries.items() if uid != self._uid}
        self._known = self._known.merge(_Update(others))
        after = self._known.entries
        new = {uid: after[uid] for uid in others if after.get(uid) != before.get(uid)}
        if new:
            self._on_change()
        return new
