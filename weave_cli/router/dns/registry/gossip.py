"""DNS entries as messages: while they wait to be sent, and on the wire (docs/protocol/names.md)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName
from weave_cli.net.addresses import is_address6
from weave_cli.router.dns.registry.entries import Entry, Identity, merge_entries, wire_order, without_twins
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_int, encode_stream
from weave_cli.router.wire.gob_scan import read_uint, skip_definitions
from weave_cli.router.wire.gob_types import INT, STRING, UINT, SliceOf, StructOf

#: Target size of a message. Routers accept at most 10 MiB, and a long message delays heartbeats.
_PART_BYTES: Final = 4 * 1024 * 1024
#: Upper limit for the size of an entry without its texts.
_ENTRY_BYTES: Final = 64


class NameGossip:
    """Entries by identity; implements GossipData.

    `timestamp` is that of a relayed broadcast; None means the time of sending.
    """

    def __init__(self, entries: Iterable[Entry], timestamp: int | None = None) -> None:
        self._entries = merge_entries(entries)
        self._timestamp = timestamp
        #: Encoded for one second, as the complete state goes to several neighbours, and again later.
        self._encoded: tuple[int, bytes] | None = None
        #: Empty if everything fits in one message.
        self._parts: Sequence[Self] | None = None

    @property
    def entries(self) -> dict[Identity, Entry]:
        return self._entries

    def merge(self, other: Self) -> Self:
        """The newest states of both, with the later timestamp."""
        moments = (self._timestamp, other._timestamp)
        later = None if moments[0] is None or moments[1] is None else max(moments[0], moments[1])
        return type(self)([*self._entries.values(), *other._entries.values()], later)

    def split(self) -> Sequence[Self]:
        """Itself or parts of it: receivers merge each message on its own."""
        if self._parts is None:
            fits = sum(map(_data, self._entries.values())) <= _PART_BYTES
            portions = () if fits else _portions(self._entries.values())
            self._parts = [type(self)(portion, self._timestamp) for portion in portions]
        return self._parts or (self,)

    def encode(self, now: float) -> bytes:
        timestamp = int(now) if self._timestamp is None else self._timestamp
        if self._encoded is None or self._encoded[0] != timestamp:
            former = None if self._encoded is None else restamp_message(self._encoded[1], timestamp)
            self._encoded = (timestamp, former or self._encode_anew(timestamp))
        return self._encoded[1]

    def _encode_anew(self, timestamp: int) -> bytes:
        return encode_message(timestamp, without_twins(self._entries.values()))


def _portions(entries: Iterable[Entry]) -> Iterator[list[Entry]]:
    """Lists of entries that fit. Entries that differ only in case are combined first."""
    portion: list[Entry] = []
    room = _PART_BYTES
    for entry in without_twins(entries):
        if portion and _data(entry) > room:
            yield portion
            portion, room = [], _PART_BYTES
        portion.append(entry)
        room -= _data(entry)
    yield portion


def _data(entry: Entry) -> int:
    """Upper limit for the size of the entry in a message."""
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
#: On the channel for IPv6, `Addr` has the lower half of the address.
_ENTRY6: Final = StructOf("Entry6", (*_ENTRY.fields, ("Prefix", UINT)))
_MESSAGE6: Final = StructOf("GossipData6", (("Timestamp", INT), ("Entries", SliceOf(_ENTRY6))))
_HALF: Final = 1 << 64


def encode_message(timestamp: int, entries: Iterable[Entry]) -> bytes:
    """The bytes of a message; the entries must have different identities, and be of one family."""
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


def decode_message(data: bytes, *, ipv6: bool = False) -> tuple[int, Sequence[Entry]]:
    """The sender's Unix seconds and the entries; raises RemoteProtocolError when it is no such message."""
    (message,) = decode_stream(data, _MESSAGE6 if ipv6 else _MESSAGE)
    return message["Timestamp"], [_entry_of(fields) for fields in message["Entries"]]


def split_message(data: bytes) -> tuple[int, bytes] | None:
    """The sender's Unix seconds and all other bytes; None for what is not written as everybody writes it.

    Two messages with the same other bytes say the same, only at different times.
    """
    place = _place_of_timestamp(data)
    if place is None:
        return None
    number, _ = read_uint(data, place.start)
    return number >> 1, data[: place.start] + data[place.stop :]


def restamp_message(data: bytes, timestamp: int) -> bytes | None:
    """The same message at another time; None when it would be of another length."""
    place = _place_of_timestamp(data)
    raw = encode_int(timestamp)
    # Time 0 is not written at all, as no zero in a struct is.
    if place is None or timestamp == 0 or place.stop - place.start != len(raw):
        return None
    return data[: place.start] + raw + data[place.stop :]


def _place_of_timestamp(data: bytes) -> slice | None:
    try:
        _, type_at = read_uint(data, skip_definitions(data, 0))
        _, field_at = read_uint(data, type_at)
        field, at = read_uint(data, field_at)
        number, end = read_uint(data, at)
    except RemoteProtocolError:
        return None
    return None if field != 1 or number & 1 else slice(at, end)


def _entry_of(fields: dict[str, Any]) -> Entry:
    address = fields.get("Prefix", 0) * _HALF + fields["Addr"]
    if not (is_address6(address) if "Prefix" in fields else address < 1 << 32):
        raise RemoteProtocolError(f"name record with the address {address}")
    return Entry(
        container_id=fields["ContainerID"],
        origin=PeerName(fields["Origin"]),
        address=address,
        hostname=fields["Hostname"],
        version=fields["Version"],
        tombstone=fields["Tombstone"],
    )
