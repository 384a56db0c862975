"""A small bar chart in SVG."""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Final

_WIDTH, _LEFT, _LONGEST, _LINE = 560, 115, 250, 18
_HIGHLIGHT, _GREY = "#1f77b4", "#a9b1ba"
_STYLE: Final = 'font-family="sans-serif" font-size="12" fill="#222"'


def draw_chart(title: str, groups: Mapping[str, Mapping[str, float]], *, highlighted: str) -> str:
    """Draw a bar for each value of each group, labelled with the value and its name."""
    scale = _LONGEST / max(value for bars in groups.values() for value in bars.values())
    parts, y = [f'<text x="10" y="20" font-weight="bold">{escape(title)}</text>'], 34
    for group, bars in groups.items():
        parts.append(f'<text x="10" y="{y + 12}">{escape(group)}</text>')
        for name, value in bars.items():
            width, colour = round(value * scale), _HIGHLIGHT if name == highlighted else _GREY
            parts.append(f'<rect x="{_LEFT}" y="{y}" width="{width}" height="{_LINE - 3}" fill="{colour}"/>')
            parts.append(f'<text x="{_LEFT + width + 6}" y="{y + 12}">{value:.2f} {escape(name)}</text>')
            y += _LINE
        y += 8
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{y}" role="img" {_STYLE}>'
    background = '<rect width="100%" height="100%" fill="#fff"/>'
    return "\n".join((head, f"<title>{escape(title)}</title>", background, *parts, "</svg>\n"))
