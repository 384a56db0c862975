"""Encodes the messages of messages.py.

A packet is the index of the message type, followed by the fields in declaration order. A field's name selects
its encoding.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, fields
from typing import Any, Final, get_args

from weave_cli.base.peer_names import pack_peer_name, unpack_peer_name
from weave_cli.router.datapath.forwarder.messages import (
    MAX_MESSAGE_LEN,
    Message,
    ToProcess,
    ToRouter,
    UdpAddress,
)
from weave_cli.router.datapath.overlay.interface import VxlanMode

_NAME_LEN: Final = 6
_KEY_LEN: Final = 32


@dataclass(frozen=True, slots=True)
class _Codec:
    """A field's encoding. `take` decodes a value from the start of the data and also returns the rest."""

    pack: Callable[[Any], bytes]
    take: Callable[[bytes], tuple[Any, bytes]]


def encode_message(message: Message) -> bytes:
    number = _TYPES.index(type(message))
    values = (_CODECS[name].pack(getattr(message, name)) for name in _FIELD_NAMES[number])
    return bytes((number,)) + b"".join(values)


def decode_message(packet: bytes) -> Message:
    """Decode a packet. A ValueError indicates a bug, because both ends run the same code."""
    try:
        number = packet[0]
        rest = packet[1:]
        values = {}
        for name in _FIELD_NAMES[number]:
            values[name], rest = _CODECS[name].take(rest)
        message: Message = _TYPES[number](**values)
    except (ValueError, IndexError) as error:
        raise ValueError(f"invalid forwarder message: {packet[:32].hex()}") from error
    if rest:
        raise ValueError(f"invalid forwarder message: trailing bytes {rest[:32].hex()}")
    return message


def _fixed(length: int, pack: Callable[[Any], bytes], unpack: Callable[[bytes], Any]) -> _Codec:
    return _Codec(pack, lambda data: (unpack(_first(data, length)), data[length:]))


def _number(length: int) -> _Codec:
    return _fixed(
        length, lambda value: int.to_bytes(value, length, "big"), lambda data: int.from_bytes(data, "big")
    )


def _counted(size: int, pack: Callable[[Any], bytes], unpack: Callable[[bytes], Any]) -> _Codec:
    """A list of items of `size` bytes, preceded by their count."""

    def pack_all(value: Any) -> bytes:
        data = pack(value)
        return _LENGTH.pack(len(data) // size) + data

    def take(data: bytes) -> tuple[Any, bytes]:
        count, data = _LENGTH.take(data)
        return unpack(_first(data, count * size)), data[count * size :]

    return _Codec(pack_all, take)


def _first(data: bytes, length: int) -> bytes:
    if len(data) < length:
        raise ValueError(f"expected {length} bytes, got {len(data)}")
    return data[:length]


def _pack_udp_address(address: UdpAddress | None) -> bytes:
    """Encode a UDP address as the port, then the IP address as text; empty for None."""
    return b"" if address is None else address[1].to_bytes(2, "big") + address[0].encode()


def _unpack_udp_address(data: bytes) -> UdpAddress | None:
    return (data[2:].decode(), int.from_bytes(data[:2], "big")) if data else None


def _pack_frame(frame: bytes) -> bytes:
    """Encode a frame as its length and its content without trailing zeros.

    Special frames are up to 60,001 bytes of zeros, so trailing zeros are only counted.
    """
    is_empty = frame == bytes(len(frame))  # a hundred times as fast as stripping them
    return _LENGTH.pack(len(frame)) + _BYTES.pack(b"" if is_empty else frame.rstrip(b"\0"))


def _take_frame(data: bytes) -> tuple[bytes, bytes]:
    length, data = _LENGTH.take(data)
    if length > MAX_MESSAGE_LEN:
        raise ValueError(f"frame too long: {length} bytes")
    frame, rest = _BYTES.take(data)
    return frame.ljust(length, b"\0"), rest


def _pack_names(names: Iterable[Any]) -> bytes:
    return b"".join(map(pack_peer_name, names))


def _unpack_names(data: bytes) -> list[Any]:
    return [unpack_peer_name(data[at : at + _NAME_LEN]) for at in range(0, len(data), _NAME_LEN)]


def _unpack_routes(data: bytes) -> dict[Any, Any]:
    names = _unpack_names(data)
    return dict(zip(names[::2], names[1::2], strict=True))


_LENGTH: Final = _number(4)
_BYTES: Final = _counted(1, bytes, bytes)
_FLAG: Final = _fixed(1, lambda flag: bytes((flag,)), lambda byte: byte != b"\0")
_PEER: Final = _fixed(_NAME_LEN, pack_peer_name, unpack_peer_name)
_PEERS: Final = _counted(_NAME_LEN, _pack_names, lambda raw: tuple(_unpack_names(raw)))
_TEXT: Final = _counted(1, str.encode, bytes.decode)
_ADDRESS: Final = _counted(1, _pack_udp_address, _unpack_udp_address)

_CODECS: Final[dict[str, _Codec]] = {
    "conn_id": _number(8),
    "name": _PEER,
    "source": _PEER,
    "peer": _PEER,
    "mac": _fixed(6, bytes, bytes),
    "address": _ADDRESS,
    "vxlan_address": _ADDRESS,
    "vxlan_source": _ADDRESS,
    "mtu": _number(2),
    "path_mtu": _number(4),
    "max_payload": _number(2),
    "vni": _number(4),
    "is_initiator": _FLAG,
    "fragments_pass": _FLAG,
    "completes_checksums": _FLAG,
    "dont_fragment": _FLAG,
    "vxlan_mode": _fixed(1, lambda mode: bytes((mode,)), lambda data: VxlanMode(data[0])),
    "session_key": _counted(_KEY_LEN, lambda key: key or b"", lambda raw: raw or None),
    "unicast": _counted(
        2 * _NAME_LEN,
        lambda routes: b"".join(pack_peer_name(name) + pack_peer_name(hop) for name, hop in routes.items()),
        _unpack_routes,
    ),
    "broadcast": _PEERS,
    "next_hops": _PEERS,
    "members": _counted(_NAME_LEN, _pack_names, lambda raw: frozenset(_unpack_names(raw))),
    "frame": _Codec(_pack_frame, _take_frame),
    "reason": _TEXT,
    "local_ip": _TEXT,
}

_TYPES: Final[tuple[type[Any], ...]] = (*get_args(ToProcess), *get_args(ToRouter))
_FIELD_NAMES: Final = tuple(tuple(field.name for field in fields(kind)) for kind in _TYPES)
