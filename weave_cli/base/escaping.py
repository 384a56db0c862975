"""Escape untrusted text for terminals, logs, shells and completions. No I/O.

A peer chooses its nickname, its container names and its error messages. On a terminal, control characters can
move the cursor or retitle the window; in a log, a line break forges an entry; in a shell, `;` starts a
command. Routers forward such text unchanged.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from typing import Final

#: Line breaks, tabs and our own colour codes. Untrusted names have already been stripped of these.
_KEPT: Final = re.compile(r"(\n|\t|\x1b\[[0-9;]*m)")
#: Text that needs no quoting in any shell, and that no completion script splits.
_PLAIN_WORD: Final = re.compile(r"[\w@%+=:./-]+")
#: Within single quotes, fish reads such a backslash as an escape, so it is moved out of the quotes.
_FISH_ESCAPE: Final = re.compile(r"\\(?=[\\'])")
#: `://USER:PASSWORD@`, where the password may contain `/` and `@`; not `://HOST:PORT/a@b`.
_URL_PASSWORD: Final = re.compile(r"(://[^\s:/\[]{0,256}):(?!\d+/)\S{0,4096}@")
#: A join token (net/join_token.py). A host's or container's name may have the prefix, but is shorter.
_JOIN_TOKEN: Final = re.compile(r"(weave1_)[a-z2-7]{64,}")


def redact_passwords(text: str) -> str:
    """Replace the password of every URL in the text, and every join token."""
    return _JOIN_TOKEN.sub(r"\1xxxxx", _URL_PASSWORD.sub(r"\1:xxxxx@", text))


def escape_line(text: str) -> str:
    """Escape non-printable characters as Python does (`\\n`, `\\x1b`), so that the result is one line.

    Letters of all languages are kept. A byte that was not valid UTF-8 becomes `?`.
    """
    if text.isprintable():
        return text
    return "".join(map(_escape, text))


def escape_terminal(text: str) -> str:
    """Escape text for a terminal, keeping line breaks, tabs and our own colour codes."""
    if text.isprintable():
        return text
    return "".join(part if _KEPT.fullmatch(part) else escape_line(part) for part in _KEPT.split(text))


def quote_word(text: str) -> str:
    """Quote text for a POSIX shell and fish if necessary. Empty text stays empty."""
    return _FISH_ESCAPE.sub(r"'\\\\'", shlex.quote(text)) if text else ""


def join_words(words: Iterable[str]) -> str:
    """Return the line from which a POSIX shell or fish reads these words."""
    return " ".join(quote_word(word) or "''" for word in words)


def quote_argument(text: str) -> str:
    """Quote the last argument of a suggested command, so that it cannot be mistaken for an option."""
    quoted = quote_word(escape_line(text)) or "''"
    return f"-- {quoted}" if text.startswith("-") else quoted


def is_plain_word(text: str) -> bool:
    """Whether the text is safe without quotes in every shell."""
    return _PLAIN_WORD.fullmatch(text) is not None and text[0] not in "-="


def _escape(character: str) -> str:
    if character.isprintable():
        return character
    return "?" if "\ud800" <= character <= "\udfff" else ascii(character)[1:-1]
