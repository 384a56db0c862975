"""Word wrapping for terminals that keeps commands intact for copying."""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.escaping import escape_terminal, redact_passwords
from weave_cli.base.fixes import NO_FIX, Fix, split_fix

#: Quoted text stays on one line: a backslash within single quotes would not continue the command.
_SHELL_WORD: Final = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
#: Operators, expansions, glob qualifiers as in `*(e:CODE:)`, and the `()` that defines a function.
_SHELL_SYNTAX: Final = re.compile(r"[;&|<>`!$]|\S\(|\(\)")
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
    if not sys.stdout.isatty():
        return label + fix.format_line(_choose_marker(fix))
    newline, columns = _find_column(label)
    command = f" \\{newline}".join(_fill(_SHELL_WORD.findall(fix.command), columns - 2))
    return label + newline.join(filter(None, (command, *_wrap_comments(fix, columns))))


def _wrap_comments(fix: Fix, columns: int) -> Iterator[str]:
    """Yield lines that each start with a comment marker. A decision's command gets one line of any length."""
    marker = _choose_marker(fix)
    for text, command in fix.comments:
        lines = [*wrap_prose(text, columns - len(marker) - 1), command]
        yield from (f"{marker} {line}" for line in lines if line)


def _choose_marker(fix: Fix) -> str:
    """An interactive zsh has no comments, so it would run what follows a `;`. It rejects a line with `>>>`.

    All lines get the same marker, because an apostrophe in an accepted line would quote the next marker.
    """
    return "# >>>" if any(_SHELL_SYNTAX.search(str(comment)) for comment in fix.comments) else "#"


def _find_column(label: str) -> tuple[str, int]:
    """Return the line break and the width of the column next to a label."""
    indent = len(_COLOR.sub("", label))
    return "\n" + " " * indent, max(shutil.get_terminal_size().columns - indent, _MIN_COLUMNS)


def wrap_message(message: str) -> str:
    """Wrap an error, hint or notice. Indented lines and comments quote a file and are not wrapped."""
    columns = min(shutil.get_terminal_size().columns, _MESSAGE_WIDTH)
    text, fix = split_fix(message)
    lines = escape_terminal(redact_passwords(text)).split("\n")
    ending = wrap_prose(lines.pop(), columns, fix) if fix else []
    wrapped = []
    for line in lines:
        is_kept = len(line) <= columns or line.startswith((" ", "#"))
        wrapped += [line] if is_kept else wrap_prose(line, columns)
    return "\n".join((*wrapped, *ending))


def wrap_prose(text: str, columns: int, fix: Fix = NO_FIX) -> list[str]:
    """Split text, and the fix that follows it, into lines. A word or a command is never broken."""
    words = _MESSAGE_WORD.findall(text)
    if fix.command:
        words.append(fix.command)
    return [*_fill(words, columns), *_wrap_comments(fix, columns)]


def _fill(words: Sequence[str], columns: int) -> list[str]:
    lines: list[str] = []
    for word in words:
        if lines and len(f"{lines[-1]} {word}") <= columns:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return lines
