"""Word wrapping for terminals that keeps commands intact for copying."""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Sequence
from typing import Final

#: Quoted text stays on one line: a backslash within single quotes would not continue the command.
_SHELL_WORD: Final = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
_COLOR: Final = re.compile(r"\x1b\[[0-9;]*m")
_MIN_COLUMNS: Final = 20

_MESSAGE_WIDTH: Final = 80
_PROGRAMS: Final = (
    "weave|docker|sudo|ssh|systemctl|chmod|apt-get|pipx?"
    r"|ip|networkctl|nmcli|ip6?tables\S*|nft|ufw|firewall-cmd"
)
#: A command in a message, either quoted or between a colon and the end of the line, counts as one word.
_MESSAGE_WORD: Final = re.compile(
    rf"""(?<=[^A-Z]:\ ) (?<!^Error:\ ) (?:{_PROGRAMS}|\(umask) \ .*
    | (?: (?<!\w)'[^']*'(?!\w) | "[^"]*" | `[^`]*` | \S )+""",
    re.VERBOSE,
)


def wrap(label: str, text: str) -> str:
    """Format a label with the text in a column next to it."""
    newline, columns = _find_column(label)
    if len(text) <= columns or not sys.stdout.isatty():  # grep needs whole lines
        return label + text
    return label + newline.join(_fill(text.split(), columns))


def wrap_fix(label: str, fix: str) -> str:
    """Format a label with a shell command next to it, which can still be pasted.

    A trailing comment gets its own lines, because an interactive zsh would pass it on as arguments.
    """
    if not sys.stdout.isatty():
        return label + fix
    newline, columns = _find_column(label)
    start = next((word.start() for word in _SHELL_WORD.finditer(fix) if word[0] == "#"), len(fix))
    command = f" \\{newline}".join(_fill(_SHELL_WORD.findall(fix[:start]), columns - 2))
    comment = [f"# {line}" for line in wrap_prose(fix[start + 1 :], columns - 2)]
    return label + newline.join(filter(None, (command, *comment)))


def _find_column(label: str) -> tuple[str, int]:
    """Return the line break and the width of the column next to a label."""
    indent = len(_COLOR.sub("", label))
    return "\n" + " " * indent, max(shutil.get_terminal_size().columns - indent, _MIN_COLUMNS)


def wrap_message(text: str) -> str:
    """Wrap an error, hint or notice. Indented lines and comments quote a file and are not wrapped."""
    columns = min(shutil.get_terminal_size().columns, _MESSAGE_WIDTH)
    lines = []
    for line in text.split("\n"):
        is_kept = len(line) <= columns or line.startswith((" ", "#"))
        lines += [line] if is_kept else wrap_prose(line, columns)
    return "\n".join(lines)


def wrap_prose(text: str, columns: int) -> list[str]:
    """Split text into lines without breaking a word or a command, even one that is too long."""
    return _fill(_MESSAGE_WORD.findall(text), columns)


def _fill(words: Sequence[str], columns: int) -> list[str]:
    lines: list[str] = []
    for word in words:
        if lines and len(f"{lines[-1]} {word}") <= columns:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return lines
