"""The table of how costs grow with a number of hosts or containers."""

from __future__ import annotations

from collections.abc import Mapping

#: Values by label; labels include the unit.
Figures = dict[str, float]


def render_growth(title: str, columns: Mapping[str, Figures]) -> str:
    """Render one line for each figure of the first column."""
    lines = [(title, *columns)]
    for name in next(iter(columns.values())):
        lines.append((name, *(_format(figures.get(name)) for figures in columns.values())))
    width = max(len(line[0]) for line in lines)
    return "\n".join(line[0].ljust(width) + "".join(cell.rjust(12) for cell in line[1:]) for line in lines)


def _format(value: float | None) -> str:
    return "" if value is None else f"{value:.{2 if value < 10 and value != int(value) else 0}f}"
