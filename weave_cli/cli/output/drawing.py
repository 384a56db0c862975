"""Characters, widths and colors for drawings on a terminal."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from weave_cli.base.escaping import escape_line

#: Applies a style, which is a key of `_STYLES`, to a text.
Colorize = Callable[[str, str], str]

_STYLES: Final[Mapping[str, str]] = {
    "good": "32", "warn": "33", "bad": "31", "dim": "2", "strong": "1", "note": "36", "failed": "1;31",
}  # fmt: skip


class DrawingCharacters(NamedTuple):
    """Branches of trees and marks in tables."""

    fork: str
    last: str
    trunk: str
    diagonal: str
    yes: str
    partial: str
    no: str
    alert: str = "!"


UNICODE: Final = DrawingCharacters(
    fork="├─ ", last="└─ ", trunk="│  ", diagonal="╲", yes="●", partial="◐", no="·"
)
ASCII: Final = DrawingCharacters(
    fork="|- ", last="`- ", trunk="|  ", diagonal="\\", yes="o", partial="?", no="."
)


def choose_characters(encoding: str | None) -> DrawingCharacters:
    """Return the characters that a stream with this encoding can print."""
    try:
        "├─└│╲●◐·".encode(encoding or "ascii")
    except (UnicodeEncodeError, LookupError):
        return ASCII
    return UNICODE


def plain(text: str, _style: str) -> str:
    """A Colorize without colors."""
    return text


def colorize(text: str, style: str) -> str:
    """A Colorize for terminals."""
    return f"\x1b[{_STYLES[style]}m{text}\x1b[0m" if text else text


def clean(text: str) -> str:
    """Replace control characters; nicknames come from other hosts and are untrusted."""
    return "".join(character if character.isprintable() else "?" for character in text)


def width_of(text: str) -> int:
    """Return the number of terminal columns that a text occupies."""
    wide = sum(unicodedata.east_asian_width(character) in "WF" for character in text)
    marks = sum(unicodedata.combining(character) != 0 for character in text)
    return len(text) + wide - marks


def fit(text: str, width: int) -> str:
    """Pad or cut a text to this number of columns."""
    while width_of(text) > width:
        text = text[:-1]
    return text + " " * (width - width_of(text))


def align(rows: Sequence[Sequence[str]]) -> list[list[str]]:
    """Pad each cell to the width of its column."""
    widths = [max(map(width_of, column)) for column in zip(*rows, strict=True)]
    return [list(map(fit, row, widths)) for row in rows]


def format_list(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a table with a header, in the style of the docker command."""
    lines = align([header, *([escape_line(cell) or "-" for cell in row] for row in rows)])
    return "".join("   ".join(line).rstrip() + "\n" for line in lines)


#: States in status pages -> their styles.
_STATES: Final[Mapping[str, str]] = {
    "established": "good",
    "pending": "warn",
    "- unreachable!": "bad",
}

#: States are at the end of a line.
_STATE: Final = re.compile(f"(?:{'|'.join(_STATES)})(?= *$)", re.MULTILINE)


def color_states(text: str, paint: Colorize) -> str:
    return _STATE.sub(lambda match: paint(match[0], _STATES[match[0]]), text)
