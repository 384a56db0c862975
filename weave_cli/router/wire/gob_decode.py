"""Decodes gob streams (docs/protocol/gob.md). Strict, as the input may be malicious."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from weave_cli.router.wire.gob_types import (
    LOWEST_USER_ID,
    UINT,
    Basic,
    GobError,
    GobType,
    MapOf,
    SliceOf,
    StructOf,
)

#: The protocol's types nest only a few levels deep.
_MAX_DEPTH: Final = 32
#: Maximum number of types plus slice and map elements in one stream, far above real messages. An empty struct
#: takes one byte on the wire and hundreds in memory, so the message size alone does not bound memory use.
MAX_ELEMENTS: Final = 1 << 18

#: Longer definitions are not cached; real ones are shorter.
_MAX_CACHED_DEFINITION: Final = 1024


@dataclass(slots=True)
class _SentType:
    """A type as the sender defined it: its kind, and the type IDs and names of its parts."""

    kind: str
    parts: list[int] = field(default_factory=list)
    names: list[str] = field(default_factory=list)


class GobDecoder:
    """Reads the values of one stream."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.offset = 0
        self._end = len(data)
        self._types: dict[int, _SentType] = {}
        self.elements = 0

    def with_data(self, data: bytes) -> GobDecoder:
        """Return a decoder for other data that knows all types defined so far."""
        other = GobDecoder(data)
        other._types = dict(self._types)
        other.elements = self.elements
        return other

    def read_definitions(self) -> None:
        """Read the remaining data, which must consist of definitions; raises GobError otherwise."""
        while not self.at_end:
            self._next(None)

    def has_same_layout(self, type_id: int, kind: GobType) -> bool:
        """Whether the sender's type has exactly our fields, in our order."""
        if isinstance(kind, Basic):
            return type_id == kind.value
        sent = self._types.get(type_id)
        match kind, sent:
            case SliceOf(element), _SentType(kind="slice"):
                return self.has_same_layout(sent.parts[0], element)
            case StructOf(fields=fields), _SentType(kind="struct"):
                return sent.names == [name for name, _ in fields] and all(
                    self.has_same_layout(part, inner)
                    for part, (_, inner) in zip(sent.parts, fields, strict=True)
                )
        return False

    @property
    def at_end(self) -> bool:
        return self.offset >= len(self._data)

    def decode(self, kind: GobType) -> Any:
        """The next value, read as `kind`; raises GobError."""
        while True:
            is_value, value = self._next(kind)
            if is_value:
                return value

    def _next(self, kind: GobType | None) -> tuple[bool, Any]:
        """Read one message and return (is_value, value). Without `kind` it must be a definition."""
        try:
            size = self._uint()
            end = self.offset + size
            if not size or end > len(self._data):
                raise GobError("gob: message length exceeds the data")
            self._end = end
            type_id = self._int()
            value = None
            if type_id < 0:
                self._read_definition(-type_id)
            elif kind is None:
                raise GobError("gob: expected a type definition, got a value")
            else:
                value = self._top_value(type_id, kind)
            if self.offset != end:
                raise GobError("gob: message does not end with its value")
            self._end = len(self._data)
            return type_id >= 0, value
        except (IndexError, RecursionError) as error:
            raise GobError("gob: message ends too early") from error

    def _top_value(self, type_id: int, kind: GobType) -> Any:
        sent = self._types.get(type_id)
        if (sent is None or sent.kind != "struct") and self._uint() != 0:
            raise GobError("gob: non-struct value lacks its zero byte")
        return self._value(type_id, kind, 0)

    # Numbers and bytes

    def _uint(self) -> int:
        if self.offset >= self._end:
            raise GobError("gob: message ends too early")
        first = self._data[self.offset]
        self.offset += 1
        if first < 128:
            return first
        count = 256 - first
        if count > 8:
            raise GobError(f"gob: number of {count} bytes")
        return int.from_bytes(self._take(count), "big")

    def _int(self) -> int:
        value = self._uint()
        return ~(value >> 1) if value & 1 else value >> 1

    def _take(self, count: int) -> bytes:
        start = self.offset
        self.offset = self.offset + count
        if self.offset > self._end:
            raise GobError("gob: message ends too early")
        return self._data[start : self.offset]

    def _count(self) -> int:
        """Read an element count; each element takes at least one byte."""
        count = self._uint()
        if count > self._end - self.offset:
            raise GobError(f"gob: {count} elements announced in {self._end - self.offset} bytes")
        self._add_elements(count)
        return count

    def _add_elements(self, count: int) -> None:
        self.elements += count
        if self.elements > MAX_ELEMENTS:
            raise GobError(f"gob: more than {MAX_ELEMENTS} types and elements")

    # Values

    def _value(self, type_id: int, kind: GobType, depth: int) -> Any:
        if depth > _MAX_DEPTH:
            raise GobError("gob: types nest too deeply")
        if isinstance(kind, Basic):
            if type_id != kind:
                raise GobError(f"gob: expected {kind.name.lower()}, got type {type_id}")
            return self._uint() if kind is UINT else self._basic(kind)
        sent = self._types.get(type_id)
        match kind, sent:
            case StructOf(), _SentType(kind="struct"):
                return self._struct(sent, kind, depth)
            case SliceOf(element), _SentType(kind="slice"):
                inner = sent.parts[0]
                return [self._value(inner, element, depth + 1) for _ in range(self._count())]
            case MapOf(key, element), _SentType(kind="map"):
                key_id, inner = sent.parts
                pairs = [
                    (self._value(key_id, key, depth + 1), self._value(inner, element, depth + 1))
                    for _ in range(self._count())
                ]
                return pairs if isinstance(key, StructOf) else dict(pairs)
        raise GobError(f"gob: expected {type(kind).__name__}, got type {type_id}")

    def _basic(self, kind: Basic) -> Any:
        match kind:
            case Basic.UINT:
                return self._uint()
            case Basic.STRING:
                return self._take(self._uint()).decode("utf-8", "surrogateescape")
            case Basic.BYTES:
                return self._take(self._uint())
            case Basic.INT:
                return self._int()
            case Basic.BOOL:
                return bool(self._uint())

    def _struct(self, sent: _SentType, kind: StructOf, depth: int) -> dict[str, Any]:
        value = {}
        known = kind.by_name
        number = -1
        while delta := self._uint():
            number += delta
            if number >= len(sent.parts):
                raise GobError(f"gob: field {number} of a struct with {len(sent.parts)} fields")
            name = sent.names[number]
            if name in known:
                value[name] = self._value(sent.parts[number], known[name], depth + 1)
            else:
                self._skip(sent.parts[number], depth + 1)
        if len(value) < len(known):
            for name in known.keys() - value.keys():
                value[name] = None if name in kind.optional else zero_of(known[name])
        return value

    def _skip(self, type_id: int, depth: int) -> None:
        """Skip a field that we do not use."""
        if depth > _MAX_DEPTH:
            raise GobError("gob: types nest too deeply")
        sent = self._types.get(type_id)
        if sent is None:
            if type_id in (1, 2, 3, 4):
                self._uint()
            elif type_id in (5, 6):
                self._take(self._uint())
            else:
                raise GobError(f"gob: undefined type {type_id}")
        elif sent.kind == "struct":
            number = -1
            while delta := self._uint():
                number += delta
                if number >= len(sent.parts):
                    raise GobError(f"gob: field {number} of a struct with {len(sent.parts)} fields")
                self._skip(sent.parts[number], depth + 1)
        else:
            for _ in range(self._count()):
                for part in sent.parts:
                    self._skip(part, depth + 1)

    # Definitions

    def _read_definition(self, type_id: int) -> None:
        if type_id < LOWEST_USER_ID:
            raise GobError(f"gob: definition of the reserved type {type_id}")
        if type_id in self._types:
            raise GobError(f"gob: type {type_id} is defined twice")
        data = self._data[self.offset : self._end]
        read = _read_type_cached if len(data) <= _MAX_CACHED_DEFINITION else _read_type
        self._types[type_id], elements = read(data)
        self._add_elements(1 + elements)
        self.offset = self._end

    def read_type(self) -> _SentType:
        """Read the part of a definition that follows the type ID."""
        choice = self._uint()
        match choice:
            case 2:
                _, element = self._descriptor(self._named_type, self._int)
                sent = _SentType("slice", [element])
            case 3:
                fields = self._descriptor(self._named_type, self._fields)[1] or []
                sent = _SentType("struct", [part for _, part in fields], [name for name, _ in fields])
            case 4:
                _, key, element = self._descriptor(self._named_type, self._int, self._int)
                sent = _SentType("map", [key, element])
            case _:
                raise GobError(f"gob: definition of an unexpected kind ({choice})")
        if self._uint() != 0:
            raise GobError("gob: definition of two kinds at once")
        if self.offset != self._end:
            raise GobError("gob: message does not end with its value")
        return sent

    def _descriptor(self, *readers: Callable[[], Any]) -> list[Any]:
        """Read a descriptor struct, given the reader of each field; missing fields are 0."""
        values: list[Any] = [0] * len(readers)
        number = -1
        while delta := self._uint():
            number += delta
            if number >= len(readers):
                raise GobError("gob: unknown field in a definition")
            values[number] = readers[number]()
        return values

    def _named_type(self) -> tuple[str, int]:
        name, type_id = self._descriptor(lambda: self._basic(Basic.STRING), self._int)
        return name or "", type_id

    def _fields(self) -> list[tuple[str, int]]:
        return [self._named_type() for _ in range(self._count())]


def _read_type(data: bytes) -> tuple[_SentType, int]:
    """Decode a definition; return the type and its number of elements."""
    decoder = GobDecoder(data)
    return decoder.read_type(), decoder.elements


#: A sender repeats the same definitions in every stream.
_read_type_cached = functools.lru_cache(512)(_read_type)


def zero_of(kind: GobType) -> Any:
    """The value of a field that was not sent."""
    match kind:
        case Basic.BOOL:
            return False
        case Basic.INT | Basic.UINT:
            return 0
        case Basic.STRING:
            return ""
        case Basic.BYTES:
            return b""
        case SliceOf():
            return []
        case MapOf():
            return {}
        case StructOf():
            return {name: None if name in kind.optional else zero_of(inner) for name, inner in kind.fields}


def decode_stream(data: bytes, *kinds: GobType) -> tuple[Any, ...]:
    """Decode exactly these values, with nothing after them; raises GobError."""
    decoder = GobDecoder(data)
    values = tuple(decoder.decode(kind) for kind in kinds)
    if not decoder.at_end:
        raise GobError("gob: trailing bytes after the last value")
    return values


# Scanning without decoding: most of what peers send is repeated, and comparing bytes is 100 times faster.


def read_uint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at `offset` and the offset after it; raises GobError."""
    if offset >= len(data):
        raise GobError("gob: message ends too early")
    first = data[offset]
    if first < 128:
        return first, offset + 1
    end = offset + 257 - first
    if end > len(data) or end - offset > 9:
        raise GobError("gob: message ends too early")
    return int.from_bytes(data[offset + 1 : end], "big"), end


def is_definition(data: bytes, offset: int = 0) -> bool:
    """Whether the message at `offset` defines a type: its type ID is negative, which is encoded as odd."""
    _, start = read_uint(data, offset)
    number, _ = read_uint(data, start)
    return number & 1 == 1


def skip_definitions(data: bytes, offset: int) -> int:
    while is_definition(data, offset):
        offset = end_of_message(data, offset)
    return offset


def end_of_message(data: bytes, offset: int) -> int:
    """Return the end of the message at `offset`; raises GobError if it is incomplete."""
    size, start = read_uint(data, offset)
    if start + size > len(data):
        raise GobError("gob: message length exceeds the data")
    return start + size
