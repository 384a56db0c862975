"""Word wrapping for terminals that keeps commands intact for copying."""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.fixes import RUN, Fix

#: Quoted text stays on one line: a backslash within single quotes would not continue the command.
_SHELL_WORD: Final = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
_SHELL_OPERATOR: Final = re.compile(r"[;&|<>`!]|\S\(")
#: A fix in a message follows a colon, and its comments follow each other or its command.
_COMMENT_START: Final = re.compile(r"(?:(?<=:) | {2})# ")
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


def wrap_fix(label: str, fix: Fix) -> str:
    """Format a label with a fix next to it, which can still be pasted.

    A trailing comment gets its own lines, because an interactive zsh would pass it on as arguments.
    """
    command = "; ".join(fix.commands)
    comments = list(map(str, fix.comments))
    if not sys.stdout.isatty():
        marked = (f"{_choose_marker(comments)} {comment}" for comment in comments)
        return label + "  ".join(filter(None, (command, *marked)))
    newline, columns = _find_column(label)
    command = f" \\{newline}".join(_fill(_SHELL_WORD.findall(command), columns - 2))
    return label + newline.join(filter(None, (command, *_wrap_comments(comments, columns))))


def _wrap_comments(comments: Sequence[str], columns: int) -> Iterator[str]:
    """Yield lines that each start with a comment marker. A decision's command gets one line of any length."""
    marker = _choose_marker(comments)
    for comment in comments:
        text, run, command = comment.partition(RUN)
        lines = [*wrap_prose(text + run, columns - len(marker) - 1), command]
        yield from (f"{marker} {line}" for line in lines if line)


def _choose_marker(comments: Sequence[str]) -> str:
    """An interactive zsh has no comments, so it would run what follows a `;`. It rejects a line with `#)`."""
    return "#)" if any(map(_SHELL_OPERATOR.search, comments)) else "#"


def _find_column(label: str) -> tuple[str, int]:
    """Return the line break and the width of the column next to a label."""
    indent = len(_COLOR.sub("", label))
    return "\n" + " " * indent, max(shutil.get_terminal_size().columns - indent, _MIN_COLUMNS)


def wrap_message(text: str) -> str:
    """Wrap an error, hint or notice. Indented lines and comments quote a file and are not wrapped."""
    columns = min(shutil.get_terminal_size().columns, _MESSAGE_WIDTH)
    lines = []
    for line in text.split("\n"):
        if line.startswith((" ", "#")):
            lines.append(line)
            continue
        prose, *comments = _COMMENT_START.split(line)
        lines += [prose] if len(prose) <= columns else wrap_prose(prose, columns)
        lines += _wrap_comments(comments, columns)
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
