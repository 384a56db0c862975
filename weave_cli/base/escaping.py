"""Texts of others where they are written: on a terminal, in a log, into a shell, as a completion. Pure.

A peer chooses its nickname, its containers' names and the reasons that it gives. On a terminal, control
characters move the cursor or retitle the window; in a log, a line break forges a line; in a shell, `;` begins
a command. Between routers these texts travel unchanged.
"""

from __future__ import annotations

import re
import shlex
from typing import Final

#: Line breaks, tabs, and the colours that we write ourselves: names of others come without.
_KEPT: Final = re.compile(r"(\n|\t|\x1b\[[0-9;]*m)")
#: What every shell takes as it is, and no completion script splits.
_PLAIN_WORD: Final = re.compile(r"[\w@%+=:./-]+")
#: `://USER:PASSWORD@`, where the password may contain `/` and `@`; not `://HOST:PORT/a@b`.
_URL_PASSWORD: Final = re.compile(r"(://[^\s:/\[]{0,256}):(?!\d+/)\S{0,4096}@")


def redact_passwords(text: str) -> str:
    """Replace the password of every URL in the text."""
    return _URL_PASSWORD.sub(r"\1:xxxxx@", text)


def escape_line(text: str) -> str:
    """One line, for a log or a page: what is not printable is written as in Python, `\\n` or `\\x1b`.

    Letters of all languages stay; a byte that was not UTF-8 becomes `?`.
    """
    if text.isprintable():
        return text
    return "".join(map(_escape, text))


def escape_terminal(text: str) -> str:
    """Lines for a terminal, with their breaks and tabs, and our own colours."""
    if text.isprintable():
        return text
    return "".join(part if _KEPT.fullmatch(part) else escape_line(part) for part in _KEPT.split(text))


def quote_word(text: str) -> str:
    """One word of a POSIX shell, whatever is in it; a usual one as it is."""
    return shlex.quote(text) if text else ""


def quote_argument(text: str) -> str:
    """The last argument of a command to paste, which must not be taken for an option."""
    quoted = shlex.quote(escape_line(text))
    return f"-- {quoted}" if text.startswith("-") else quoted


def is_plain_word(text: str) -> bool:
    """Does it mean the same in every shell without quotes?"""
    return _PLAIN_WORD.fullmatch(text) is not None and text[0] not in "-="


def _escape(character: str) -> str:
    if character.isprintable():
        return character
    return "?" if "\ud800" <= character <= "\udfff" else ascii(character)[1:-1]
