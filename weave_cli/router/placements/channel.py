"""The gossip channel `placements`: one numbered entry for each host. No I/O.

Every router passes on all entries, so that a returning host learns of a takeover from any other one.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.json_values import Json, JsonError, encode_compact
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router_api.placements import HostPlacements, format_host, parse_host

CHANNEL: Final = "placements"

#: Enough for about 1,000 services.
MAX_ENTRY_BYTES: Final = 128 << 10
#: Entries of further hosts are ignored.
MAX_HOSTS: Final = 512
_VERSIONS: Final = range(1 << 53)


class Entry(NamedTuple):
    version: int
    host: HostPlacements


class Greeting(NamedTuple):
    """Marks the end of a router's complete state."""

    sender: PeerName
    is_informed: bool


@dataclass(frozen=True, slots=True)
class Update(GossipData):
    entries: Mapping[PeerName, Entry] = field(default_factory=dict)
    greeting: Greeting | None = None
    digest: Mapping[PeerName, int] | None = None
    """The versions of all entries that the sender has."""

    def merge(self, other: Self) -> Self:
        entries = dict(self.entries)
        for name, entry in other.entries.items():
            if name not in entries or entry.version >= entries[name].version:
                entries[name] = entry
        return type(self)(entries, other.greeting or self.greeting, other.digest or self.digest)

    def split(self) -> list[Self]:
        parts = [type(self)({name: entry}) for name, entry in self.entries.items()]
        return [*parts, type(self)({}, self.greeting, self.digest)] if self.greeting or self.digest else parts

    def encode(self, now: float) -> bytes:
        message: dict[str, Any] = {"hosts": format_entries(self.entries)}
        if self.greeting:
            message["from"] = format_peer_name(self.greeting.sender)
            message["informed"] = self.greeting.is_informed
        if self.digest:
            message["digest"] = {format_peer_name(name): version for name, version in self.digest.items()}
        return encode_compact(message)


def format_entries(entries: Mapping[PeerName, Entry]) -> dict[str, Any]:
    return {
        format_peer_name(name): {"Version": entry.version, **format_host(entry.host)}
        for name, entry in entries.items()
    }


def parse_entries(table: Json) -> dict[PeerName, Entry]:
    """Raises JsonError and UsageError."""
    return {
        parse_peer_name(name): Entry(row["Version"].integer(_VERSIONS), parse_host(row))
        for name, row in table.table(max_items=MAX_HOSTS).items()
    }


def is_too_large(host: HostPlacements) -> bool:
    return len(encode_compact(format_host(host))) > MAX_ENTRY_BYTES


def decode_update(data: bytes) -> Update:
    """Raises RemoteProtocolError for a malformed message. Unknown keys are ignored."""
    try:
        if len(data) > 2 * MAX_ENTRY_BYTES:
            raise JsonError("too large")
        message = Json.parse(data)
        greeting = None
        if "from" in message:
            greeting = Greeting(parse_peer_name(message["from"].text()), message["informed"].boolean())
        versions = message.get("digest", {}).table(max_items=MAX_HOSTS)
        digest = {parse_peer_name(name): version.integer(_VERSIONS) for name, version in versions.items()}
        entries = parse_entries(message["hosts"])
        if any(is_too_large(entry.host) for entry in entries.values()):
            raise JsonError("too large")
        return Update(entries, greeting, digest or None)
    except (JsonError, UsageError) as error:
        raise RemoteProtocolError(f"malformed message on channel {CHANNEL}") from error


class PlacementChannel(Gossiper):
    def __init__(
        self,
        us: PeerName,
        entries: Mapping[PeerName, Entry],
        *,
        has_left: Callable[[PeerName], bool],
        on_change: Callable[[], None],
        on_greeting: Callable[[Greeting], None],
    ) -> None:
        """has_left: whether a host is no longer part of the mesh. on_change: `entries` has changed."""
        self.entries = dict(entries)
        self.is_informed = False
        self._us = us
        self._has_left = has_left
        self._on_change = on_change
        self._on_greeting = on_greeting

    def announce(self, host: HostPlacements, unix_time: float) -> None:
        """Replace this host's entry. The time keeps a router that lost its data from repeating a version."""
        own = self.entries.get(self._us, Entry(0, HostPlacements()))
        if host != own.host:
            self._supersede(max(own.version, int(unix_time)), host)

    def drop_departed(self) -> None:
        if departed := [name for name in self.entries if name != self._us and self._has_left(name)]:
            for name in departed:
                del self.entries[name]
            self._on_change()

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Update:
        entries = decode_update(data).entries
        self._learn(entries)
        return Update(entries)

    def on_gossip(self, data: bytes, now: float) -> Update | None:
        update = decode_update(data)
        new = self._learn(update.entries)
        if update.greeting:
            self._on_greeting(update.greeting)
        if digest := update.digest:
            # Gossip does not name its sender, and another router may have relayed it.
            newer = {name: own for name, own in self.entries.items() if own.version > digest.get(name, -1)}
            if newer:
                self.channel.broadcast(Update(newer))
            elif not self.entries and any(digest.values()):  # this router has no digest of its own to send
                self.channel.gossip(Update(digest={self._us: 0}))
        return Update(new) if new else None

    def complete_state(self, now: float) -> Update | None:
        return Update(dict(self.entries), Greeting(self._us, self.is_informed)) if self.entries else None

    def periodic_state(self, neighbour: PeerName, now: float) -> Update | None:
        versions = {name: entry.version for name, entry in self.entries.items()}
        return Update(digest=versions) if versions else None

    def _learn(self, entries: Mapping[PeerName, Entry]) -> dict[PeerName, Entry]:
        """Apply the entries of other hosts, and return those that were new."""
        new = {}
        for name, entry in entries.items():
            known = self.entries.get(name, Entry(-1, HostPlacements()))
            if name == self._us:
                if entry.version >= known.version and entry != known and known.version != _VERSIONS[-1]:
                    self._supersede(entry.version, known.host)
            elif entry.version > known.version and not self._has_left(name) and self._has_capacity_for(name):
                self.entries[name] = new[name] = entry
        if new:
            self._on_change()
        return new

    def _has_capacity_for(self, name: PeerName) -> bool:
        return name in self.entries or len(self.entries) < MAX_HOSTS - 1

    def _supersede(self, version: int, host: HostPlacements) -> None:
        self.entries[self._us] = entry = Entry(min(version + 1, _VERSIONS[-1]), host)
        update = Update({self._us: entry})
        self.channel.broadcast(update)
        self.channel.gossip(update)  # a new neighbour may have no broadcast route for us yet
        self._on_change()
