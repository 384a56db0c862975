"""Gossip of DNS entries (docs/protocol/names.md): its encoding, and caches of received data. No I/O."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple, Self

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import is_address6
from weave_cli.router.dns.registry.entries import (
    Identity,
    NameEntry,
    merge_entries,
    wire_order,
    without_case_duplicates,
)
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.wire.gob_decode import decode_stream, read_uint, skip_definitions
from weave_cli.router.wire.gob_encode import encode_int, encode_stream
from weave_cli.router.wire.gob_types import BYTES, INT, STRING, UINT, SliceOf, StructOf

#: Target size of a message. Routers accept at most 10 MiB, and a long message delays heartbeats.
_PART_BYTES: Final = 4 * 1024 * 1024
#: Upper bound for the size of an entry without its strings.
_ENTRY_BYTES: Final = 64
_HASH_BYTES: Final = 32


class NameGossip(GossipData):
    """Entries by identity.

    `timestamp` is that of a relayed broadcast; None means the time of sending.
    """

    def __init__(
        self, entries: Iterable[NameEntry], timestamp: int | None = None, *, to_unix: ToUnix = same_time
    ) -> None:
        self._to_unix = to_unix
        self.entries = merge_entries(entries)
        self._timestamp = timestamp
        #: Cached with its timestamp, because the complete state goes to several neighbours repeatedly.
        self._encoded: tuple[int, bytes] | None = None
        #: Empty if everything fits in one message.
        self._parts: Sequence[Self] | None = None
        self._hashes: tuple[bytes, ...] = ()

    def merge(self, other: Self) -> Self:
        """Merge two messages, keeping the newest state of each entry and the later timestamp."""
        ours = self._timestamp
        theirs = other._timestamp
        later = None if ours is None or theirs is None else max(ours, theirs)
        return type(self)([*self.entries.values(), *other.entries.values()], later, to_unix=self._to_unix)

    def split(self) -> Sequence[Self]:
        """Split into messages that fit; receivers merge each one independently."""
        if self._parts is None:
            fits = sum(map(_max_size, self.entries.values())) <= _PART_BYTES
            parts = () if fits else _split_entries(self.entries.values())
            self._parts = [type(self)(part, self._timestamp, to_unix=self._to_unix) for part in parts]
        return self._parts or (self,)

    def encode(self, now: float) -> bytes:
        timestamp = int(self._to_unix(now)) if self._timestamp is None else self._timestamp
        if self._encoded is None or self._encoded[0] != timestamp:
            restamped = None if self._encoded is None else restamp_message(self._encoded[1], timestamp)
            self._encoded = (timestamp, restamped or self._encode(timestamp))
        return self._encoded[1]

    def list_hashes(self, now: float) -> tuple[bytes, ...]:
        """The hash of each of its messages; empty if one has none."""
        if not self._hashes:
            hashed = [hash_message(part.encode(now)) for part in self.split()]
            self._hashes = tuple(message.hash for message in hashed if message) if all(hashed) else ()
        return self._hashes

    def _encode(self, timestamp: int) -> bytes:
        return encode_message(timestamp, without_case_duplicates(self.entries.values()))


def _split_entries(entries: Iterable[NameEntry]) -> Iterator[list[NameEntry]]:
    """Yield lists that each fit in a message. Entries that differ only in case are combined first."""
    part: list[NameEntry] = []
    space = _PART_BYTES
    for entry in without_case_duplicates(entries):
        if part and _max_size(entry) > space:
            yield part
            part = []
            space = _PART_BYTES
        part.append(entry)
        space -= _max_size(entry)
    yield part


def _max_size(entry: NameEntry) -> int:
    """Upper bound for the size of the entry in a message."""
    texts = entry.container_id + entry.hostname
    return _ENTRY_BYTES + len(texts.encode("utf-8", "surrogateescape"))


_ENTRY: Final = StructOf(
    "Entry",
    (
        ("ContainerID", STRING),
        ("Origin", UINT),
        ("Addr", UINT),
        ("Hostname", STRING),
        ("Version", INT),
        ("Tombstone", INT),
    ),
)
_MESSAGE: Final = StructOf("GossipData", (("Timestamp", INT), ("Entries", SliceOf(_ENTRY))))
#: On the IPv6 channel, `Addr` holds the low 64 bits of the address and `Prefix` the high ones.
_ENTRY6: Final = StructOf("Entry6", (*_ENTRY.fields, ("Prefix", UINT)))
_MESSAGE6: Final = StructOf("GossipData6", (("Timestamp", INT), ("Entries", SliceOf(_ENTRY6))))
_HALF: Final = 1 << 64


def encode_message(timestamp: int, entries: Iterable[NameEntry]) -> bytes:
    """Encode a message. The entries must have distinct identities and the same address family."""
    fields = [
        {
            "ContainerID": entry.container_id,
            "Origin": entry.origin,
            "Addr": entry.address % _HALF,
            "Hostname": entry.hostname,
            "Version": entry.version,
            "Tombstone": entry.tombstone,
            **({"Prefix": entry.address // _HALF} if is_address6(entry.address) else {}),
        }
        for entry in sorted(entries, key=wire_order)
    ]
    kind = _MESSAGE6 if fields and "Prefix" in fields[0] else _MESSAGE
    return encode_stream((kind, {"Timestamp": timestamp, "Entries": fields}))


def decode_message(data: bytes, *, ipv6: bool = False) -> tuple[int, Sequence[NameEntry]]:
    """Return the sender's Unix time and the entries. Raises RemoteProtocolError if malformed."""
    (message,) = decode_stream(data, _MESSAGE6 if ipv6 else _MESSAGE)
    return message["Timestamp"], [_entry_of(fields) for fields in message["Entries"]]


class HashedMessage(NamedTuple):
    """The sender's Unix time, and the hash of all other bytes. Equal hashes mean equal entries."""

    timestamp: int
    hash: bytes


def hash_message(data: bytes) -> HashedMessage | None:
    """Return None if the encoding is not the usual one."""
    span = _find_timestamp(data)
    if span is None:
        return None
    number, _ = read_uint(data, span.start)
    others = data[: span.start] + data[span.stop :]
    return HashedMessage(number >> 1, hashlib.sha256(others).digest())  # FIPS mode refuses BLAKE2


def encode_digest(timestamp: int, hashes: Sequence[bytes]) -> bytes:
    """Encode the digest of a complete state. It has the time, so that receivers can still compare clocks."""
    return encode_stream((INT, timestamp), (BYTES, b"".join(hashes)))


def decode_digest(data: bytes) -> tuple[int, list[bytes]]:
    """Return the sender's Unix time and the hashes of its messages. Raises RemoteProtocolError."""
    timestamp, joined = decode_stream(data, INT, BYTES)
    if not joined or len(joined) % _HASH_BYTES:
        raise RemoteProtocolError(f"digest of names with {len(joined)} bytes of hashes")
    return timestamp, [joined[at : at + _HASH_BYTES] for at in range(0, len(joined), _HASH_BYTES)]


def restamp_message(data: bytes, timestamp: int) -> bytes | None:
    """Replace the timestamp in an encoded message; None if that would change its length."""
    span = _find_timestamp(data)
    raw = encode_int(timestamp)
    # Gob omits struct fields that are zero.
    if span is None or timestamp == 0 or span.stop - span.start != len(raw):
        return None
    return data[: span.start] + raw + data[span.stop :]


def _find_timestamp(data: bytes) -> slice | None:
    try:
        _, type_at = read_uint(data, skip_definitions(data, 0))
        _, field_at = read_uint(data, type_at)
        field, at = read_uint(data, field_at)
        number, end = read_uint(data, at)
    except RemoteProtocolError:
        return None
    return None if field != 1 or number & 1 else slice(at, end)


def _entry_of(fields: dict[str, Any]) -> NameEntry:
    address = fields.get("Prefix", 0) * _HALF + fields["Addr"]
    if not (is_address6(address) if "Prefix" in fields else address < 1 << 32):
        raise RemoteProtocolError(f"name record with invalid address {address}")
    return NameEntry(
        container_id=fields["ContainerID"],
        origin=PeerName(fields["Origin"]),
        address=address,
        hostname=fields["Hostname"],
        version=fields["Version"],
        tombstone=fields["Tombstone"],
    )


#: The number of cached hashes, and the size in bytes from which a state is worth caching.
_MAX_KNOWN_STATES: Final = 64
MIN_KNOWN_STATE_BYTES: Final = 256


class KnownStates:
    """Hashes of neighbours' complete states that had nothing new, with the registry's generation.

    Decoding ten thousand names takes a hundred times as long as hashing them.
    """

    def __init__(self) -> None:
        self._generations: dict[bytes, int] = {}

    def has(self, state_hash: bytes, generation: int) -> bool:
        return self._generations.get(state_hash) == generation

    def add(self, state_hash: bytes, generation: int) -> None:
        """Record that this state has nothing new until the generation changes."""
        self._generations = {known: seen for known, seen in self._generations.items() if seen == generation}
        if len(self._generations) < _MAX_KNOWN_STATES:
            self._generations[state_hash] = generation


#: How long to hold the names of unknown peers, and those of peers that left.
PENDING_S: Final = 10.0
PENDING_AFTER_LEAVING_S: Final = 30.0
_PENDING_POLL_S: Final = 0.5
_MAX_PENDING: Final = 1 << 14


class PendingEntries:
    """Briefly holds entries whose origin is not in the topology. Call `take` again at `check_at`.

    Names and topology travel separately, so names may arrive first. Go routers drop them and wait up to 30 s
    for the next periodic gossip.

    A peer may also leave the topology for a moment, if the update about a lost connection overtakes the one
    about a new connection. No peer would resend its names, as none of the others saw it leave. So they are
    held until periodic gossip would deliver them; the peer corrects any that are outdated.
    """

    def __init__(self) -> None:
        self.check_at: float | None = None
        self._entries: dict[Identity, NameEntry] = {}
        self._until = 0.0

    def keep(self, entries: Iterable[NameEntry], now: float, *, for_s: float = PENDING_S) -> None:
        """Hold entries for at least this long, each in its newest state."""
        for entry in entries:
            known = self._entries.get(entry.identity)
            if known is None and len(self._entries) >= _MAX_PENDING:
                return
            if known is None or known.is_superseded_by(entry):
                self._entries[entry.identity] = entry
            self._until = max(self._until, now + for_s)
            if self.check_at is None:
                self.check_at = now + _PENDING_POLL_S

    def take(self, is_known: Callable[[PeerName], bool], now: float) -> list[NameEntry]:
        """Remove and return the entries whose origin is now known; the others stay until they expire."""
        ready = [entry for entry in self._entries.values() if is_known(entry.origin)]
        for entry in ready:
            del self._entries[entry.identity]
        if now >= self._until:
            self._entries.clear()
        self.check_at = now + _PENDING_POLL_S if self._entries else None
        return ready
