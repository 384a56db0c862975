"""Parse the dependencies of ELF files, and strip their debug data. No I/O.

Supports the 32-bit and 64-bit formats of the System V ABI, in both byte orders. This module replaces `ldd`
and `strip`, with which building the image takes twice the CPU time.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

_MAGIC: Final = b"\x7fELF"
_MAX_HEADER_SIZE: Final = 64
_LOAD = 1
_DYNAMIC = 2
_INTERPRETER = 3
#: What parsing a damaged file can raise. OverflowError means that an offset is too large.
_PARSE_ERRORS: Final = (struct.error, ValueError, IndexError, OverflowError)
_END = 0
_NEEDED = 1
_STRING_TABLE = 5
_RPATH = 15
_RUNPATH = 29


@dataclass(frozen=True, slots=True, kw_only=True)
class Elf:
    """The dynamic linking information of a file."""

    #: Class (1: 32-bit, 2: 64-bit) and machine. Only files of the same kind can be linked together.
    kind: tuple[int, int]
    #: The dynamic loader that a program requests.
    interpreter: str | None
    #: Names of the required shared objects, usually without a directory.
    needed: tuple[str, ...]
    #: Directories to search first. `$ORIGIN` is the file's own directory.
    search_path: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Segment:
    kind: int
    offset: int
    address: int
    size: int


class _Reader:
    """Reads the header and segment table. Raises one of _PARSE_ERRORS for an invalid file."""

    def __init__(self, data: bytes) -> None:
        if data[:4] != _MAGIC or data[4] not in (1, 2) or data[5] not in (1, 2):
            raise ValueError("not an ELF file")
        self.data = data
        self.is_64_bit = data[4] == 2
        self.order = "<" if data[5] == 1 else ">"
        header = struct.unpack_from(self.order + ("HHIQQQIHHH" if self.is_64_bit else "HHIIIIIHHH"), data, 16)
        self.kind = (data[4], header[1])
        start = header[4]
        entry_size = header[8]
        count = header[9]
        self.segments = [self._segment(start + number * entry_size) for number in range(count)]

    def _segment(self, position: int) -> _Segment:
        if self.is_64_bit:
            kind, _, offset, address, _, size = struct.unpack_from(self.order + "IIQQQQ", self.data, position)
        else:
            kind, offset, address, _, size = struct.unpack_from(self.order + "IIIII", self.data, position)
        return _Segment(kind, offset, address, size)

    def segment_bytes(self, kind: int) -> bytes | None:
        for segment in self.segments:
            if segment.kind == kind:
                return self.data[segment.offset : segment.offset + segment.size]
        return None

    def dynamic(self) -> list[tuple[int, int]]:
        """Tags and values of the dynamic section."""
        pairs = []
        layout = struct.Struct(self.order + ("qQ" if self.is_64_bit else "iI"))
        segment_bytes = self.segment_bytes(_DYNAMIC) or b""
        for tag, value in layout.iter_unpack(
            segment_bytes[: len(segment_bytes) // layout.size * layout.size]
        ):
            if tag == _END:
                break
            pairs.append((tag, value))
        return pairs

    def string(self, address: int) -> str:
        """Return the string at a virtual address."""
        for segment in self.segments:
            if segment.kind == _LOAD and segment.address <= address < segment.address + segment.size:
                start = address - segment.address + segment.offset
                return self.data[start : self.data.index(b"\0", start)].decode()
        raise ValueError(f"no segment holds address {address:#x}")


def parse_elf(data: bytes) -> Elf | None:
    """Parse an ELF file; None for anything else, such as a script or a truncated file."""
    try:
        reader = _Reader(data)
        pairs = reader.dynamic()
        strings = next((value for tag, value in pairs if tag == _STRING_TABLE), 0)
        texts = {
            wanted_tag: [reader.string(strings + value) for tag, value in pairs if tag == wanted_tag]
            for wanted_tag in (_NEEDED, _RPATH, _RUNPATH)
        }
        interpreter = reader.segment_bytes(_INTERPRETER)
        return Elf(
            kind=reader.kind,
            interpreter=interpreter.rstrip(b"\0").decode() if interpreter else None,
            needed=tuple(texts[_NEEDED]),
            # RUNPATH makes the loader ignore RPATH.
            search_path=tuple(":".join(texts[_RUNPATH] or texts[_RPATH]).split(":")),
        )
    except _PARSE_ERRORS:
        return None


def trim_elf(data: bytes) -> bytes:
    """Strip everything after the last segment: symbols and debug data, often most of the file.

    Data that is not valid ELF, or that would not shrink, is returned unchanged.
    """
    try:
        reader = _Reader(data)
    except _PARSE_ERRORS:
        return data
    end = max((segment.offset + segment.size for segment in reader.segments), default=len(data))
    if not _MAX_HEADER_SIZE <= end < len(data):
        return data
    trimmed = bytearray(data[:end])
    # The section table was in the removed part, so clear its offset and count.
    layout, table, count = ("Q", 40, 60) if reader.is_64_bit else ("I", 32, 48)
    struct.pack_into(reader.order + layout, trimmed, table, 0)
    struct.pack_into(reader.order + "HH", trimmed, count, 0, 0)
    return bytes(trimmed)
