"""The Go types that the vectors in gob-basics were recorded with."""

from __future__ import annotations

from weave_cli.router.wire.gob_types import BOOL, BYTES, INT, STRING, UINT, MapOf, SliceOf, StructOf

INNER = StructOf("inner", (("A", UINT), ("B", STRING)))
SAMPLE = StructOf(
    "sample",
    (
        ("U", UINT),
        ("I", INT),
        ("S", STRING),
        ("B", BYTES),
        ("F", BOOL),
        ("L", SliceOf(UINT)),
        ("N", INNER),
        ("M", MapOf(STRING, UINT)),
        ("P", INNER),
        ("Lst", SliceOf(INNER)),
    ),
    optional=frozenset({"M", "P"}),
)
KEY = StructOf("key", (("Name", UINT), ("UID", UINT)))
