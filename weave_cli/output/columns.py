"""Lists with a header and aligned columns, as docker prints them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from weave_cli.escaping import escape_line


def format_columns(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [header, *([escape_line(cell) or "-" for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "".join("   ".join(map(str.ljust, line, widths)).rstrip() + "\n" for line in lines)
