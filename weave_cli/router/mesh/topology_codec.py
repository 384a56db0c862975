"""Encodes and decodes updates of the topology channel (docs/protocol/mesh.md#topology).

An update is a gob stream with two values for each peer: a struct `peerSummary` and a slice of struct
`connectionSummary`. While a mesh grows, most of the traffic is lists of connections that differ in one entry.
So entries in the form that all routers write are found with a regular expression, and each is decoded only
once.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakValueDictionary

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.router.mesh.peers import Link, Peer
from weave_cli.router.wire.gob_decode import MAX_ELEMENTS, GobDecoder
from weave_cli.router.wire.gob_encode import GobEncoder, encode_uint
from weave_cli.router.wire.gob_scan import end_of_message, read_uint, skip_definitions
from weave_cli.router.wire.gob_types import BOOL, BYTES, STRING, UINT, SliceOf, StructOf

_SUMMARY: Final = StructOf(
    "peerSummary",
    (
        ("NameByte", BYTES),
        ("NickName", STRING),
        ("UID", UINT),
        ("Version", UINT),
        ("ShortID", UINT),
        ("HasShortID", BOOL),
    ),
)
_LINKS: Final = SliceOf(
    StructOf(
        "connectionSummary",
        (("NameByte", BYTES), ("RemoteTCPAddr", STRING), ("Outbound", BOOL), ("Established", BOOL)),
    )
)

#: A 16-bit field in Go routers, which close the connection for larger values.
_HIGHEST_SHORT_ID: Final = 2**16 - 1


#: The same descriptions arrive from every neighbour and every 30 s. So they are cached for as long as they
#: are in use.
_DECODED: Final[WeakValueDictionary[tuple[bytes, bytes], Peer]] = WeakValueDictionary()
_ENCODED: Final[WeakKeyDictionary[Peer, tuple[bytes, bytes]]] = WeakKeyDictionary()
_CACHED_NAMES: Final = 1024
#: Type definitions differ between programs, but hardly within one.
_CACHED_SENDERS: Final = 64

#: Field numbers are relative to the previous field: name (6 bytes), address, and two flags if they are set.
_ENTRY: Final = re.compile(
    rb"(?s:\x01\x06.{6}\x01[\x01-\x7f])[!-~]+(?:\x01\x01\x01\x01\x00|\x01\x01\x00|\x02\x01\x00|\x00)"
)
_NAME_AT: Final = 2
_SIZE_AT: Final = 9
_ADDRESS_AT: Final = 10
_MARKS: Final = {
    b"\0": (False, False),
    b"\1\1\0": (True, False),
    b"\1\1\1\1\0": (True, True),
    b"\2\1\0": (False, True),
}
#: A mesh of two hundred peers has this many entries, as those of outbound connections repeat.
_CACHED_LINKS: Final = 1 << 15


def encode_peers(peers: Iterable[Peer]) -> bytes:
    """Encode an update about these peers; an empty one has no bytes."""
    parts = [part for peer in peers for part in _encode_peer(peer)]
    if parts:
        _, summary_definitions, links_definitions = _encoder()
        parts[:1] = [summary_definitions, parts[0], links_definitions]
    return b"".join(parts)


def decode_peers(data: bytes) -> list[Peer]:
    """Decode an update. Raises RemoteProtocolError if any part is invalid."""
    peers = []
    definitions = b""
    at = 0
    while at < len(data):
        summary_at = skip_definitions(data, at)
        links_after = end_of_message(data, summary_at)
        links_at = skip_definitions(data, links_after)
        end = end_of_message(data, links_at)
        definitions += data[at:summary_at]
        summary = data[summary_at:links_after]
        if links_at > links_after:
            # Definitions between the two values do not apply to the first one.
            GobDecoder(definitions + summary).decode(_SUMMARY)
            definitions += data[links_after:links_at]
        key = (definitions, summary + data[links_at:end])
        if (peer := _DECODED.get(key)) is None:
            peer = _DECODED[key] = _decode_peer(*key)
        peers.append(peer)
        at = end
    return peers


@functools.cache
def _encoder() -> tuple[GobEncoder, bytes, bytes]:
    """An encoder that knows both types, and the definitions of the summary and of the links."""
    encoder = GobEncoder()
    definitions = []
    for kind, zero in ((_SUMMARY, {}), (_LINKS, [])):
        with_definitions, alone = encoder.encode(kind, zero), encoder.encode(kind, zero)
        definitions.append(with_definitions.removesuffix(alone))
    return encoder, definitions[0], definitions[1]


@functools.cache
def _links_prefix() -> bytes:
    """What precedes the count in each list of links: type id, and a zero as it is not a struct."""
    encoder, _, _ = _encoder()
    return encoder.encode(_LINKS, [])[1:-1]


def _encode_peer(peer: Peer) -> tuple[bytes, bytes]:
    """Summary and links of a peer, without type definitions."""
    if (known := _ENCODED.get(peer)) is None:
        encoder, _, _ = _encoder()
        body = _links_prefix() + encode_uint(len(peer.links)) + write_entries(peer.links)
        known = _ENCODED[peer] = encoder.encode(_SUMMARY, _summary_of(peer)), encode_uint(len(body)) + body
    return known


def _decode_peer(definitions: bytes, messages: bytes) -> Peer:
    decoder = _decoder_for(definitions).begin(messages)
    summary = decoder.decode(_SUMMARY)
    links = _read_links(decoder, messages[decoder.at :])
    if links is None:
        links = _links_from(decoder.decode(_LINKS))
    return _peer_from(summary, links)


@functools.lru_cache(_CACHED_SENDERS)
def _decoder_for(definitions: bytes) -> GobDecoder:
    """A decoder that knows these definitions."""
    decoder = GobDecoder(definitions)
    decoder.read_definitions()
    return decoder


def _read_links(decoder: GobDecoder, message: bytes) -> tuple[Link, ...] | None:
    """Decode a list of links in the common form; None for any other form."""
    size, at = read_uint(message, 0)
    if at + size != len(message):
        return None
    number, at = read_uint(message, at)
    is_zero_there = message[at : at + 1] == b"\0"
    if number & 1 or not is_zero_there or not decoder.sends_just(number >> 1, _LINKS):
        return None
    count, at = read_uint(message, at + 1)
    if count > MAX_ELEMENTS:
        return None
    try:
        links = read_entries(message[at:])
    except UncommonEntry:
        return None
    return links if len(links) == count else None


def _summary_of(peer: Peer) -> dict[str, Any]:
    return {
        "NameByte": pack_peer_name(peer.name),
        "NickName": peer.nickname,
        "UID": peer.uid,
        "Version": peer.version,
        "ShortID": peer.short_id or 0,
        "HasShortID": peer.short_id is not None,
    }


def _links_from(links: list[dict[str, Any]]) -> tuple[Link, ...]:
    return tuple(
        Link(
            remote=_name_from(link["NameByte"]),
            address=link["RemoteTCPAddr"],
            outbound=link["Outbound"],
            established=link["Established"],
        )
        for link in links
    )


def _peer_from(summary: dict[str, Any], links: tuple[Link, ...]) -> Peer:
    short_id = summary["ShortID"]
    if short_id > _HIGHEST_SHORT_ID:
        raise RemoteProtocolError(f"short peer id {short_id} is more than 16 bits")
    return Peer(
        name=_name_from(summary["NameByte"]),
        nickname=summary["NickName"],
        uid=summary["UID"],
        version=summary["Version"],
        short_id=short_id if summary["HasShortID"] else None,
        links=links,
    )


def _name_from(data: bytes) -> PeerName:
    if len(data) != 6:
        raise RemoteProtocolError(f"peer name of {len(data)} bytes in a topology update")
    return unpack_peer_name(data)


class UncommonEntry(Exception):
    """An entry in another form, which may be valid."""


def read_entries(data: bytes) -> tuple[Link, ...]:
    """Decode the entries after their count. Raises UncommonEntry unless all are in the common form."""
    entries = _ENTRY.findall(data)
    if sum(map(len, entries)) != len(data):
        raise UncommonEntry
    return tuple(map(_read_entry, entries))


def write_entries(links: Iterable[Link]) -> bytes:
    return b"".join(map(_write_entry, links))


@functools.lru_cache(_CACHED_LINKS)
def _read_entry(data: bytes) -> Link:
    end = _ADDRESS_AT + data[_SIZE_AT]
    marks = _MARKS.get(data[end:])
    if marks is None:
        # Some bytes of the address look like flags, or its length is wrong.
        raise UncommonEntry
    return Link(_read_name(data[_NAME_AT : _SIZE_AT - 1]), data[_ADDRESS_AT:end].decode("ascii"), *marks)


#: One object for each name saves memory, and sets find it without comparing.
_read_name = functools.lru_cache(_CACHED_NAMES)(unpack_peer_name)


@functools.lru_cache(_CACHED_NAMES)  # for our own, which are written most often
def _write_entry(link: Link) -> bytes:
    address = link.address.encode("utf-8", "surrogateescape")
    data = bytearray(b"\1\6" + pack_peer_name(link.remote))
    field = 0
    for number, value in ((1, address), (2, link.outbound), (3, link.established)):
        if value:
            data.append(number - field)
            field = number
            data += encode_uint(len(address)) + address if number == 1 else b"\1"
    return bytes(data) + b"\0"
