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
    r"|ip|networkctl|nmcli|iptables\S*|nft|ufw|firewall-cmd"
)
#: A command in a message, either quoted or between a colon and the end of the line, counts as one word.
_MESSAGE_WORD: Final = re.compile(
    rf"""(?<=[^A-Z]:\ ) (?:{_PROGRAMS}|\(umask) \ .*
    | (?: (?<!\w)'[^']*'(?!\w) | "[^"]*" | `[^`]*` | \S )+""",
    re.VERBOSE,
)


def wrap(label: str, text: str, *, is_command: bool = False) -> str:
    """Format a label with the text in a column next to it. A wrapped command can still be pasted."""
    indent = len(_COLOR.sub("", label))
    columns = max(shutil.get_terminal_size().columns - indent, _MIN_COLUMNS)
    if len(text) <= columns or not sys.stdout.isatty():  # grep needs whole lines
        return label + text
    words, end = (_SHELL_WORD.findall(text), " \\") if is_command else (text.split(), "")
    return label + f"{end}\n{' ' * indent}".join(_fill(words, columns - len(end)))


def wrap_message(text: str) -> str:
    """Wrap an error, hint or notice. Indented lines and comments quote a file and are not wrapped."""
    columns = min(shutil.get_terminal_size().columns, _MESSAGE_WIDTH)
    lines = []
    for line in text.split("\n"):
        is_kept = len(line) <= columns or line.startswith((" ", "#"))
        lines += [line] if is_kept else _fill(_MESSAGE_WORD.findall(line), columns)
    return "\n".join(lines)


def _fill(words: Sequence[str], columns: int) -> list[str]:
    lines: list[str] = []
    for word in words:
        if lines and len(f"{lines[-1]} {word}") <= columns:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return lines
