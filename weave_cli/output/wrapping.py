"""Breaks lines between words, where a terminal would break them anywhere."""

from __future__ import annotations

import re
import shutil
import sys
import textwrap
from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.output.console import Span

#: Quoted text stays on one line: a backslash within single quotes would not continue the command.
_SHELL_WORD: Final = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
_CONTINUATION: Final = " \\"
_NARROWEST: Final = 20

_MESSAGE_WIDTH: Final = 80
_PROGRAMS: Final = (
    "weave|docker|sudo|ssh|systemctl|chmod|apt-get|pipx?"
    r"|ip|networkctl|nmcli|iptables\S*|nft|ufw|firewall-cmd"
)
#: Messages name a command to copy in quotes, or between a colon and the end of the line. It counts as a word.
_MESSAGE_WORD: Final = re.compile(
    rf"""(?<=[^A-Z]:\ ) (?:{_PROGRAMS}|\(umask) \ .*
    | (?: (?<!\w)'[^']*'(?!\w) | "[^"]*" | `[^`]*` | \S )+""",
    re.VERBOSE,
)


def find_width() -> int | None:
    """Columns of the terminal; None in a pipe, where grep needs whole lines."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None


def wrap(
    label: Sequence[Span], text: str, width: int | None, *, is_command: bool = False
) -> Iterator[Sequence[Span]]:
    """The label, and the text in a column beside it. A command can still be pasted into a shell."""
    indent = sum(len(part) for _, part in label)
    lines = [text]
    if width is not None and len(text) > (columns := max(width - indent, _NARROWEST)):
        if is_command:
            lines = _fill(_SHELL_WORD.findall(text), columns - len(_CONTINUATION))
            lines[:-1] = (line + _CONTINUATION for line in lines[:-1])
        else:
            lines = textwrap.wrap(text, columns, break_long_words=False, break_on_hyphens=False)
    for line in lines:
        yield [*label, ("", line)]
        label = [("", " " * indent)]


def wrap_message(text: str) -> str:
    """An error, hint or notice for a terminal. Indented lines and comments quote a file, and stay whole."""
    columns = min(shutil.get_terminal_size().columns, _MESSAGE_WIDTH)
    lines = []
    for line in text.split("\n"):
        stays = len(line) <= columns or line.startswith((" ", "#"))
        lines += [line] if stays else _fill(_MESSAGE_WORD.findall(line), columns)
    return "\n".join(lines)


def _fill(words: Sequence[str], columns: int) -> list[str]:
    lines: list[str] = []
    for word in words:
        if lines and len(f"{lines[-1]} {word}") <= columns:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return lines
