"""Gob types that the mesh protocol uses (docs/protocol/gob.md).

Values in Python: int, bool, str (invalid UTF-8 is kept by surrogate escapes), bytes, list, dict, and for
structs a dict with the Go field names as keys.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from weave_cli.base.errors import RemoteProtocolError


class GobError(RemoteProtocolError):
    """The data is not a valid gob stream, or not of the requested type."""


class Basic(IntEnum):
    """Primitive types; the value is Go's fixed type ID."""

    BOOL = 1
    INT = 2
    UINT = 3
    BYTES = 5
    STRING = 6


BOOL: Final = Basic.BOOL
INT: Final = Basic.INT
UINT: Final = Basic.UINT
BYTES: Final = Basic.BYTES
STRING: Final = Basic.STRING


@dataclass(frozen=True, slots=True)
class SliceOf:
    """A list of elements of one type."""

    element: GobType


@dataclass(frozen=True, slots=True)
class MapOf:
    """A dict; None is Go's nil map. If the keys are structs, a list of pairs."""

    key: GobType
    element: GobType


@dataclass(frozen=True, slots=True)
class StructOf:
    """A struct of named fields.

    Fields in `optional` distinguish between absent (None) and empty, as pointers and maps do in Go; all
    others have their zero value if absent.
    """

    name: str
    fields: tuple[tuple[str, GobType], ...]
    optional: frozenset[str] = frozenset()
    by_name: dict[str, GobType] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "by_name", dict(self.fields))


GobType = Basic | SliceOf | MapOf | StructOf

#: The first ID that we assign to a user-defined type, and the lowest that we accept.
FIRST_USER_ID: Final = 65
LOWEST_USER_ID: Final = 64
