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
            lines = _wrap_command(text, columns)
        else:
            lines = textwrap.wrap(text, columns, break_long_words=False, break_on_hyphens=False)
    for line in lines:
        yield [*label, ("", line)]
        label = [("", " " * indent)]


def _wrap_command(text: str, columns: int) -> list[str]:
    lines: list[str] = []
    for word in _SHELL_WORD.findall(text):
        if lines and len(f"{lines[-1]} {word}{_CONTINUATION}") <= columns:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return [line + _CONTINUATION for line in lines[:-1]] + lines[-1:]
