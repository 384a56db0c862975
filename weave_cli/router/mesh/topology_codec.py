"""Encodes and decodes topology updates (docs/protocol/mesh.md#topology).

An update is a gob stream with two values per peer: a `peerSummary` struct and a slice of `connectionSummary`
structs. While a mesh grows, most traffic consists of connection lists that differ in one entry. Entries in
the form that all routers write are therefore matched with a regular expression, and each is decoded only
once.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakValueDictionary

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.router.mesh.peers import Peer, TopologyLink
from weave_cli.router.wire.gob_decode import (
    MAX_ELEMENTS,
    GobDecoder,
    end_of_message,
    read_uint,
    skip_definitions,
)
from weave_cli.router.wire.gob_encode import GobEncoder, encode_uint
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
_MAX_SHORT_ID: Final = 2**16 - 1


#: The same descriptions arrive from every neighbour every 30 s, so they are cached while in use.
_DECODED: Final[WeakValueDictionary[tuple[bytes, bytes], Peer]] = WeakValueDictionary()
_ENCODED: Final[WeakKeyDictionary[Peer, tuple[bytes, bytes]]] = WeakKeyDictionary()
_CACHED_NAMES: Final = 1024
#: Type definitions differ between senders, but each sender repeats its own.
_CACHED_SENDERS: Final = 64

#: Field numbers are relative to the previous field: name (6 bytes), address, and two flags if set.
_ENTRY: Final = re.compile(
    rb"(?s:\x01\x06.{6}\x01[\x01-\x7f])[!-~]+(?:\x01\x01\x01\x01\x00|\x01\x01\x00|\x02\x01\x00|\x00)"
)
_NAME_AT: Final = 2
_SIZE_AT: Final = 9
_ADDRESS_AT: Final = 10
_FLAGS: Final = {
    b"\0": (False, False),
    b"\1\1\0": (True, False),
    b"\1\1\1\1\0": (True, True),
    b"\2\1\0": (False, True),
}
#: Enough for a mesh of 200 peers, as the entries of outbound connections repeat.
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
    offset = 0
    while offset < len(data):
        summary_at = skip_definitions(data, offset)
        links_after = end_of_message(data, summary_at)
        links_at = skip_definitions(data, links_after)
        end = end_of_message(data, links_at)
        definitions += data[offset:summary_at]
        summary = data[summary_at:links_after]
        if links_at > links_after:
            # Definitions between the two values do not apply to the first one.
            _decoder_for(definitions).with_data(summary).decode(_SUMMARY)
            definitions += data[links_after:links_at]
        key = (definitions, summary + data[links_at:end])
        if (peer := _DECODED.get(key)) is None:
            peer = _DECODED[key] = _decode_peer(*key)
        peers.append(peer)
        offset = end
    return peers


@functools.cache
def _encoder() -> tuple[GobEncoder, bytes, bytes]:
    """An encoder that knows both types, and the definitions of the summary and of the links."""
    encoder = GobEncoder()
    definitions = []
    for kind, zero in ((_SUMMARY, {}), (_LINKS, [])):
        with_definitions = encoder.encode(kind, zero)
        alone = encoder.encode(kind, zero)
        definitions.append(with_definitions.removesuffix(alone))
    return encoder, definitions[0], definitions[1]


@functools.cache
def _links_prefix() -> bytes:
    """The bytes before the count in each list of links: the type ID, and the zero that marks a non-struct."""
    encoder, _, _ = _encoder()
    return encoder.encode(_LINKS, [])[1:-1]


def _encode_peer(peer: Peer) -> tuple[bytes, bytes]:
    """Summary and links of a peer, without type definitions."""
    if (encoded := _ENCODED.get(peer)) is None:
        encoder, _, _ = _encoder()
        body = _links_prefix() + encode_uint(len(peer.links)) + write_entries(peer.links)
        encoded = _ENCODED[peer] = encoder.encode(_SUMMARY, _summary_of(peer)), encode_uint(len(body)) + body
    return encoded


def _decode_peer(definitions: bytes, messages: bytes) -> Peer:
    decoder = _decoder_for(definitions).with_data(messages)
    summary = decoder.decode(_SUMMARY)
    links = _read_links(decoder, messages[decoder.offset :])
    if links is None:
        links = _links_from(decoder.decode(_LINKS))
    return _peer_from(summary, links)


@functools.lru_cache(_CACHED_SENDERS)
def _decoder_for(definitions: bytes) -> GobDecoder:
    """A decoder that knows these definitions."""
    decoder = GobDecoder(definitions)
    decoder.read_definitions()
    return decoder


def _read_links(decoder: GobDecoder, message: bytes) -> tuple[TopologyLink, ...] | None:
    """Decode a list of links in the common form; None for any other form."""
    size, offset = read_uint(message, 0)
    if offset + size != len(message):
        return None
    number, offset = read_uint(message, offset)
    has_zero_byte = message[offset : offset + 1] == b"\0"
    if number & 1 or not has_zero_byte or not decoder.has_same_layout(number >> 1, _LINKS):
        return None
    count, offset = read_uint(message, offset + 1)
    if count > MAX_ELEMENTS:
        return None
    entries = _ENTRY.findall(message, offset)
    if len(entries) != count or offset + sum(map(len, entries)) != len(message):
        return None
    try:
        return tuple(map(_read_entry, entries))
    except _UncommonEntryError:
        return None


def _summary_of(peer: Peer) -> dict[str, Any]:
    return {
        "NameByte": pack_peer_name(peer.name),
        "NickName": peer.nickname,
        "UID": peer.uid,
        "Version": peer.version,
        "ShortID": peer.short_id or 0,
        "HasShortID": peer.short_id is not None,
    }


def _links_from(links: list[dict[str, Any]]) -> tuple[TopologyLink, ...]:
    return tuple(
        TopologyLink(
            _name_from(link["NameByte"]), link["RemoteTCPAddr"], link["Outbound"], link["Established"]
        )
        for link in links
    )


def _peer_from(summary: dict[str, Any], links: tuple[TopologyLink, ...]) -> Peer:
    short_id = summary["ShortID"]
    if short_id > _MAX_SHORT_ID:
        raise RemoteProtocolError(f"short peer ID {short_id} exceeds 16 bits")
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


class _UncommonEntryError(Exception):
    """An entry that is not in the common form, but may still be valid."""


def write_entries(links: Iterable[TopologyLink]) -> bytes:
    return b"".join(map(_write_entry, links))


@functools.lru_cache(_CACHED_LINKS)
def _read_entry(data: bytes) -> TopologyLink:
    end = _ADDRESS_AT + data[_SIZE_AT]
    flags = _FLAGS.get(data[end:])
    if flags is None:
        # Some bytes of the address look like flags, or its length is wrong.
        raise _UncommonEntryError
    return TopologyLink(
        _read_name(data[_NAME_AT : _SIZE_AT - 1]), data[_ADDRESS_AT:end].decode("ascii"), *flags
    )


#: Interning names saves memory and lets sets match them by identity.
_read_name = functools.lru_cache(_CACHED_NAMES)(unpack_peer_name)


@functools.lru_cache(_CACHED_NAMES)  # sized for our own links, which are written most often
def _write_entry(link: TopologyLink) -> bytes:
    address = link.address.encode("utf-8", "surrogateescape")
    data = bytearray(b"\1\6" + pack_peer_name(link.remote))
    field = 0
    for number, value in ((1, address), (2, link.outbound), (3, link.established)):
        if value:
            data.append(number - field)
            field = number
            data += encode_uint(len(address)) + address if number == 1 else b"\1"
    return bytes(data) + b"\0"
