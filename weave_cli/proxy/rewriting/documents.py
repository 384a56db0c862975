"""Reads and changes JSON as Docker does: ignores the case of keys, and accepts a string for a list. No I/O.

Unknown fields stay unchanged.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, TypeVar

T = TypeVar("T")

#: A JSON object. Functions here change it in place.
Document = dict[str, Any]


class Unreadable(ValueError):
    """Docker would refuse this body. It gets it unchanged, to answer with its own error."""


def read_document(body: bytes) -> Document:
    """Parse a JSON object; raises Unreadable."""
    return _parse(body, dict)


def read_rows(body: bytes) -> list[Document]:
    """Parse a list of JSON objects; raises Unreadable."""
    return [_checked(one, dict, "a row") for one in _parse(body, list)]


def _parse(body: bytes, kind: type[T]) -> T:
    try:
        found = json.loads(body.decode("utf-8", "replace"))
    except (ValueError, RecursionError) as error:
        raise Unreadable(f"no JSON: {error}") from None
    return _checked(found, kind, "the body")


def write_document(document: Any) -> bytes:
    return json.dumps(document).encode()


def get_field(document: Document, name: str) -> Any:
    """The value, if any. Of several spellings, the exact one counts, else the last, as in Docker."""
    if name in document:
        return document[name]
    return next((value for key, value in reversed(document.items()) if key.lower() == name.lower()), None)


def set_field(document: Document, name: str, value: Any) -> None:
    """Set the value, and remove other spellings of the name."""
    for key in [key for key in document if key.lower() == name.lower()]:
        del document[key]
    document[name] = value


def get_text(document: Document, name: str) -> str:
    """A string, empty if absent or null; raises Unreadable for other types."""
    found = get_field(document, name)
    return "" if found is None else str(_checked(found, str, name))


def get_object(document: Document, name: str) -> Document:
    """The object itself; if absent, a new one that is not part of the document."""
    found = get_field(document, name)
    return {} if found is None else _checked(found, dict, name)


def get_texts(document: Document, name: str) -> list[str] | None:
    """A list of strings, or None if absent or null. A single string counts as a list."""
    found = get_field(document, name)
    if found is None:
        return None
    if isinstance(found, str):
        return [found]
    return [_checked(one, str, name) for one in _checked(found, list, name)]


def get_rows(document: Document, name: str) -> list[Document]:
    """A list of objects, empty if absent or null; raises Unreadable for other types."""
    found = get_field(document, name)
    return [] if found is None else [_checked(one, dict, name) for one in _checked(found, list, name)]


def find_variable(environment: Sequence[str], name: str) -> str | None:
    """The value of a variable in a list of `NAME=value`."""
    prefix = f"{name}="
    return next((line.removeprefix(prefix) for line in environment if line.startswith(prefix)), None)


def _checked(found: Any, kind: type[T], name: str) -> T:
    if not isinstance(found, kind):
        raise Unreadable(f"{name} is {type(found).__name__}")
    return found
