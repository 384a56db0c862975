"""Gossip channel `whereabouts` (docs/protocol/mesh.md#whereabouts): hosts behind NAT, and hosts that left.

The topology has only the addresses that other hosts see, and does not tell a departure from a failure.
Entries are keyed by UID, so they never apply to a later run of a router.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData, Gossiper

CHANNEL: Final = "whereabouts"

MAX_ADDRESSES: Final = 4
_MAX_HOSTS: Final = 2048
_MAX_DEPARTURES: Final = 64
_UIDS: Final = range(1, 1 << 64)


class NatHost(NamedTuple):
    """The addresses of a host behind NAT.

    public: the IPv4 addresses that other hosts see. own: those at which it listens on `port`.
    """

    version: int
    port: int
    public: tuple[str, ...]
    own: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Update(GossipData):
    hosts: Mapping[int, NatHost]
    left: tuple[int, ...] = ()

    def merge(self, other: Self) -> Self:
        newest = {uid: max(host, self.hosts.get(uid, host)) for uid, host in other.hosts.items()}
        hosts = [*{**self.hosts, **newest}.items()][:_MAX_HOSTS]
        return type(self)(dict(hosts), tuple(dict.fromkeys((*self.left, *other.left)))[-_MAX_DEPARTURES:])

    def encode(self, now: float) -> bytes:
        hosts = [
            {"uid": uid, "version": host.version, "port": host.port, "public": host.public, "own": host.own}
            for uid, host in self.hosts.items()
        ]
        return json.dumps({"nat": hosts, "left": self.left}).encode()


def is_remote_ipv4(text: str) -> bool:
    """Whether this can be another host's address. A peer must not make us dial names or local services."""
    try:
        ip = ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return not (ip.is_loopback or ip.is_link_local or ip.is_multicast or ip.is_unspecified)


def _decode(data: bytes) -> _Update:
    """Decode a whereabouts update.

    Raises RemoteProtocolError for a malformed message. Unknown keys are ignored.
    """
    try:
        message = Json.parse(data)
        hosts = message["nat"].elements(max_items=_MAX_HOSTS)
        left = message["left"].elements(max_items=_MAX_DEPARTURES)
        return _Update(dict(map(_decode_host, hosts)), tuple(uid.integer(_UIDS) for uid in left))
    except JsonError:
        raise RemoteProtocolError("malformed message on the channel whereabouts") from None


def _decode_host(row: Json) -> tuple[int, NatHost]:
    return row["uid"].integer(_UIDS), NatHost(
        version=row["version"].integer(range(1, 1 << 64)),
        port=row["port"].integer(range(1, 1 << 16)),
        public=_decode_addresses(row["public"]),
        own=_decode_addresses(row["own"]),
    )


def _decode_addresses(addresses: Json) -> tuple[str, ...]:
    texts = (address.read_or(Json.text, "") for address in addresses.elements(first=MAX_ADDRESSES))
    return tuple(filter(is_remote_ipv4, texts))


class Whereabouts(Gossiper):
    """The gossip channel for hosts behind NAT and hosts that have left.

    Sends nothing in a mesh without NAT and departures. `list_uids` returns the UIDs in the topology.
    """

    def __init__(self, uid: int, list_uids: Callable[[], Collection[int]]) -> None:
        self._uid = uid
        self._list_uids = list_uids
        self._known = _Update({})
        self._version = 0
        #: Rises with each change.
        self.changes = 0

    def find(self, uid: int) -> NatHost | None:
        """Return the addresses of the router with this UID; None unless it is behind NAT."""
        host = self._known.hosts.get(uid)
        return host if host and host.public else None

    def has_left(self, uid: int) -> bool:
        return uid in self._known.left

    def announce(self, port: int, public: tuple[str, ...], own: tuple[str, ...]) -> None:
        """Describe this host. Without public addresses, it is not behind NAT."""
        if self.find(self._uid) != (NatHost(self._version, port, public, own) if public else None):
            self._version += 1
            self._publish(_Update({self._uid: NatHost(self._version, port, public, own)}))

    def recall_departures(self, uids: Iterable[int]) -> None:
        """Pass on what an earlier run has learned, for hosts that were down at the time."""
        self._learn(_Update({}, tuple(uids)))

    def leave(self) -> None:
        self._publish(_Update({}, (self._uid,)))

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> _Update:
        update = self._read(data)
        self._learn(update)
        return update

    def on_gossip(self, data: bytes, now: float) -> _Update | None:
        """Apply a neighbour's state, and return the host entries that were new.

        Departures are not relayed: two full lists would displace each other forever.
        """
        before = self._known.hosts
        self._learn(self._read(data))
        new = {uid: host for uid, host in self._known.hosts.items() if before.get(uid) != host}
        return _Update(new) if new else None

    def complete_state(self, now: float) -> _Update | None:
        return self._known if self._known.hosts or self._known.left else None

    def periodic_state(self, neighbour: PeerName, now: float) -> _Update | None:
        # Pruned only now, because an entry may arrive before the description of its peer.
        current = self._known.hosts.keys() & self._list_uids()
        self._known = _Update({uid: self._known.hosts[uid] for uid in current}, self._known.left)
        return _Update(self._known.hosts) if current else None

    def _read(self, data: bytes) -> _Update:
        """Decode an update without any entry about this host, which only this host may describe."""
        update = _decode(data)
        return _Update({uid: host for uid, host in update.hosts.items() if uid != self._uid}, update.left)

    def _publish(self, update: _Update) -> None:
        self._learn(update)
        self.channel.broadcast(update)
        self.channel.gossip(update)  # a new neighbour may have no broadcast route for us yet

    def _learn(self, update: _Update) -> None:
        before = self._known
        self._known = self._known.merge(update)
        self.changes += self._known != before
