"""Encodes JSON messages. Validates decoded JSON, and returns values whose types mypy knows. No I/O.

    host = Json.parse(data)["host"]
    Host(name=host["name"].text(max_length=255), port=host.get("port", 6783).integer(range(1 << 16)))

Keys that nobody asks for are ignored, so a later release can add some.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")
D = TypeVar("D")


class JsonError(ValueError):
    """A value is missing, has the wrong type or exceeds a limit. The message never quotes the value."""


class JsonSyntaxError(JsonError):
    """The data is not JSON, or is nested too deeply."""


def describe_error(error: Exception) -> str:
    """Describe why decoding has failed, and name the mistakes that are common in files edited by hand."""
    if not isinstance(error, json.JSONDecodeError):
        return str(error)
    before, rest = error.doc[: error.pos].rstrip(), error.doc[error.pos :]
    cause = error.msg
    if not (before or rest):
        return "it is empty"
    if rest.startswith(("//", "/*", "#")):
        cause = "JSON does not allow comments"
    elif re.match(r".?,\s*[]}]", before[-1:] + rest):  # Python 3.13 points at the comma, others after it
        cause = "JSON does not allow a trailing comma"
    return f"line {error.lineno}, column {error.colno}: {cause}"


class Json:
    """A JSON value that has not been validated. Each method raises JsonError if the value does not fit.

    `key` names the value in errors; the elements of a list or table have the key of that list or table.
    """

    __slots__ = ("key", "raw")

    def __init__(self, raw: object, key: str = "the value") -> None:
        self.raw = raw
        self.key = key

    @staticmethod
    def parse(data: str | bytes, *, read_float: Callable[[str], float] | None = None) -> Json:
        """Decode JSON. read_float: converts fractions, NaN and Infinity, and may raise ValueError."""
        try:
            return Json(json.loads(data, parse_float=read_float, parse_constant=read_float))
        except (ValueError, RecursionError) as error:
            raise JsonSyntaxError(describe_error(error)) from error

    def __repr__(self) -> str:
        return repr(self.raw)

    def __contains__(self, key: str) -> bool:
        return key in self.fields()

    def __getitem__(self, key: str) -> Json:
        """Return a required field of an object."""
        fields = self.fields()
        if key not in fields:
            raise JsonError(f"{key} is missing")
        return Json(fields[key], key)

    def get(self, key: str, default: object = None) -> Json:
        """Return an optional field of an object. The default replaces a missing field, but not null."""
        return Json(self.fields().get(key, default), key)

    @property
    def is_null(self) -> bool:
        return self.raw is None

    @property
    def is_true(self) -> bool:
        """Whether this is `true`. Any other value counts as false, whatever its type."""
        return self.raw is True

    def boolean(self) -> bool:
        return self._require(bool)

    def integer(self, allowed: range | None = None) -> int:
        if isinstance(self.raw, bool):
            raise self._wrong_type()
        number = self._require(int)
        if allowed is not None and number not in allowed:
            raise JsonError(f"{self.key} is out of range")
        return number

    def number(self) -> float:
        """Return an integer or a fraction, which may be infinite or NaN. A boolean counts as 0 or 1."""
        return self.raw if isinstance(self.raw, float) else self._require(int)

    def text(self, *, max_length: int | None = None, pattern: re.Pattern[str] | None = None) -> str:
        """Return a string. `pattern` must match all of it."""
        text = self._require(str)
        if max_length is not None and len(text) > max_length:
            raise JsonError(f"{self.key} must be text of at most {max_length} characters")
        if pattern is not None and not pattern.fullmatch(text):
            raise JsonError(f"{self.key} has the wrong format")
        return text

    def elements(self, *, max_items: int | None = None, first: int | None = None) -> list[Json]:
        """Return the elements of a list. first: ignore all others."""
        items = self._require(list)
        self._check_size(len(items), max_items)
        return [Json(item, self.key) for item in items[:first]]

    def row(self, length: int) -> list[Json]:
        """Return the elements of a list that has exactly this length."""
        items = self.elements(max_items=length)
        if len(items) < length:
            raise JsonError(f"{self.key} has fewer than {length} items")
        return items

    def texts(self) -> tuple[str, ...]:
        """Return a list of strings."""
        items = self._require(list)
        if not all(isinstance(item, str) for item in items):
            raise self._wrong_type()
        return tuple(items)

    def table(self, *, max_items: int | None = None) -> dict[str, Json]:
        """Return the entries of an object whose keys are data, such as names."""
        entries = self._require(dict)
        self._check_size(len(entries), max_items)
        return {name: Json(value, self.key) for name, value in entries.items()}

    def fields(self) -> dict[str, Any]:
        """Return an object, without validating or copying its fields."""
        if not isinstance(self.raw, dict):
            raise JsonError("expected a JSON object")
        return self.raw

    def text_fields(self) -> dict[str, str]:
        """Return the fields of an object that are strings, and ignore the others."""
        return {key: value for key, value in self.fields().items() if isinstance(value, str)}

    def read_or(self, read: Callable[[Json], T], default: D) -> T | D:
        """Return `read(self)`, or the default if the value does not fit: `mtu.read_or(Json.integer, 0)`."""
        try:
            return read(self)
        except JsonError:
            return default

    def _require(self, kind: type[T]) -> T:
        if not isinstance(self.raw, kind):
            raise self._wrong_type()
        return self.raw

    def _wrong_type(self) -> JsonError:
        return JsonError(f"{self.key} has the wrong type")

    def _check_size(self, size: int, limit: int | None) -> None:
        if limit is not None and size > limit:
            raise JsonError(f"{self.key} has more than {limit} items")


def encode_compact(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def format_compact(value: object) -> str:
    """Like `encode_compact`, but as text in which characters beyond ASCII are not escaped."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
