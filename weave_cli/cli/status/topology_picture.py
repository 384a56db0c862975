"""`weave status topology` as a picture: SVG, or a graph for Graphviz.

Links differ in line style as well as color, so that it can be printed in black and white.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final
from xml.sax.saxutils import escape

from rich.cells import cell_len

from weave_cli.base.plurals import format_count
from weave_cli.cli.status.topology import LinkState, Node, Topology
from weave_cli.cli.status.topology_layout import Point, place_nodes
from weave_cli.cli.status.topology_text import clean, describe_link, describe_round_trip, label_nodes
from weave_cli.diagnosis.host_states import HostCondition

#: With more links from this host, their labels would overlap.
_MAX_LABELS: Final = 14
#: More hosts than this are drawn as dots with their names beside them.
_MAX_BOXES: Final = 24

#: From the middle of a line of text to its baseline; not every viewer can center text vertically.
_HALF_LINE: Final = 4.5
#: Width of a character of small text, and the height of its line.
_CHARACTER_WIDTH: Final = 6.2
_LINE_HEIGHT: Final = 18.0

_STYLE: Final = """
    text { font: 13px sans-serif; fill: #1b1f24 }
    .title { font-size: 16px; font-weight: bold }
    .small, .trip { font-size: 11px }
    .trip { paint-order: stroke; stroke: #fff; stroke-width: 4px; text-anchor: middle }
    .name { text-anchor: middle }
    .beside { font-size: 10px }
    .host { fill: #f3f6fa; stroke: #4a5561; stroke-width: 1.5 }
    .own { fill: #dcebff; stroke: #0b57a4; stroke-width: 3 }
    .lost { fill: #fff; stroke: #b3261e; stroke-width: 1.5; stroke-dasharray: 4 3 }
    .lost-text { fill: #b3261e }
    .healthy { stroke: #b9c4cf; stroke-width: 1.2 }
    .slow { stroke: #b06000; stroke-width: 2.4; stroke-dasharray: 9 4 }
    .missing { stroke: #b3261e; stroke-width: 2.4; stroke-dasharray: 2 4 }
"""


def draw_svg(topology: Topology) -> str:
    topology = _with_absent_hosts(topology)
    count = len(topology.nodes)
    side = max(360.0, min(1400.0, 90.0 * math.sqrt(count) + 25.0 * min(count, _MAX_BOXES)))
    margin = 110.0
    head = 60.0
    width = side + 2 * margin
    legend = list(_list_legend(topology, int((width - 60) / _CHARACTER_WIDTH)))
    height = head + side + margin + _LINE_HEIGHT * (len(legend) + 1)
    places = place_nodes(count, _pairs(topology))
    points = {
        node.name: (margin + side * x, head + margin / 2 + side * y)
        for node, (x, y) in zip(topology.nodes, places, strict=True)
    }
    center = (margin + side / 2, head + margin / 2 + side / 2)
    body = [
        f'<rect width="{width:.0f}" height="{height:.0f}" fill="#fff"/>',
        _text(20, 32, _title(topology), "title"),
        *_draw_links(topology, points),
        *_draw_nodes(topology, points, center),
        *_draw_legend(legend, head + side + margin),
    ]
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:.0f} {height:.0f}"'
        f' width="{width:.0f}" height="{height:.0f}">\n  <style>{_STYLE}  </style>\n'
        + "".join(f"  {line}\n" for line in body)
        + "</svg>\n"
    )


def draw_dot(topology: Topology) -> str:
    """Format the topology for Graphviz: weave status topology --dot | neato -Tpdf > mesh.pdf"""
    labels = label_nodes(topology)
    is_mixed = _is_mixed(topology)
    lines = ["graph weave {", "  overlap=false;", "  node [shape=box, style=rounded, fontname=sans];"]
    for node in topology.nodes:
        extra = ", penwidth=3" if node is topology.own else ", color=red" if node.hops is None else ""
        lines.append(f"  {_quoted(node.name)} [label={_quoted(labels[node.name])}{extra}];")
    for number, peer in enumerate(topology.absent):
        label = f"{clean(peer.label)}\n{clean(peer.reason)}"
        lines.append(f'  "absent {number}" [label={_quoted(label)}, color=red, style=dashed];')
    own_name = topology.own.name
    for link in topology.links:
        style = "solid" if link.state is LinkState.ESTABLISHED else "dotted"
        if link.overlay == "sleeve":
            style = "dashed"
        parts = [f"style={style}"]
        if link.ends[0] == own_name:
            text = f"{describe_link(link, is_mixed=is_mixed)} {describe_round_trip(link)}".strip()
            parts.append(f"label={_quoted(text)}")
        lines.append(f"  {_quoted(link.ends[0])} -- {_quoted(link.ends[1])} [{', '.join(parts)}];")
    return "\n".join([*lines, "}", ""])


def _pairs(topology: Topology) -> list[tuple[int, int]]:
    number = {node.name: index for index, node in enumerate(topology.nodes)}
    ends = [*(link.ends for link in topology.links), *topology.lines.pairs["missing"]]
    return [(number[first], number[second]) for first, second in ends]


def _title(topology: Topology) -> str:
    labels = label_nodes(topology)
    count = len(topology.nodes)
    return f"{format_count(count, 'host')} as seen from {labels[topology.own.name]}"


def _is_mixed(topology: Topology) -> bool:
    return any(link.is_encrypted for link in topology.links)


def _with_absent_hosts(topology: Topology) -> Topology:
    """Add nodes for hosts that are not in the mesh, and mark those and silent hosts as unreachable."""
    hosts = topology.hosts.values()
    silent = {host.key for host in hosts if host.state is HostCondition.NOT_RESPONDING}
    members = (replace(node, hops=None) if node.name in silent else node for node in topology.nodes)
    absent = (
        Node(name=host.key, nickname=host.label, hops=None, via=None) for host in hosts if not host.is_in_mesh
    )
    return replace(topology, nodes=(*members, *absent))


def _draw_links(topology: Topology, points: Mapping[str, Point]) -> Iterator[str]:
    for kind, pairs in topology.lines.pairs.items():
        for pair in pairs:
            (x1, y1), (x2, y2) = (points[end] for end in pair)
            yield f'<line class="{kind}" x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"/>'
    if len(topology.own_links()) <= _MAX_LABELS:
        yield from _draw_labels(topology, points)


def _draw_labels(topology: Topology, points: Mapping[str, Point]) -> Iterator[str]:
    is_mixed = _is_mixed(topology)
    for link in topology.own_links().values():
        parts = [describe_round_trip(link)] if describe_round_trip(link) else []
        if link.is_encrypted or (is_mixed and link.state is LinkState.ESTABLISHED):
            parts.append("encrypted" if link.is_encrypted else "not encrypted")
        if topology.hosts[link.ends[1]].state is HostCondition.NOT_RESPONDING:
            parts = [HostCondition.NOT_RESPONDING]
        if parts:
            (x1, y1), (x2, y2) = (points[end] for end in link.ends)
            # Closer to the other end, because the space around this host's node is crowded.
            yield _text(x1 + 0.6 * (x2 - x1), y1 + 0.6 * (y2 - y1), " ".join(parts), "trip")


def _draw_nodes(topology: Topology, points: Mapping[str, Point], center: Point) -> Iterator[str]:
    labels = label_nodes(topology)
    for node in reversed(topology.nodes):
        x, y = points[node.name]
        css_class = "own" if node is topology.own else "lost" if node.hops is None else "host"
        title = f"<title>{escape(labels[node.name])} {escape(node.name)}</title>"
        if len(topology.nodes) > _MAX_BOXES:
            radius = 7 if node is topology.own else 4
            yield f'<circle class="{css_class}" cx="{x:.1f}" cy="{y:.1f}" r="{radius}">{title}</circle>'
            yield _label_beside(x, y, labels[node.name], center)
            continue
        half = 10 + 3.7 * cell_len(labels[node.name])
        yield (
            f'<rect class="{css_class}" x="{x - half:.1f}" y="{y - 14:.1f}" width="{2 * half:.1f}"'
            f' height="28" rx="8">{title}</rect>'
        )
        yield _text(x, y + _HALF_LINE, labels[node.name], "name")


def _label_beside(x: float, y: float, label: str, center: Point) -> str:
    """Draw a node's name outside the circle, rotated so that adjacent names do not overlap."""
    angle = math.degrees(math.atan2(y - center[1], x - center[0]))
    anchor = "start"
    shift = 11
    if abs(angle) > 90:
        angle = angle + 180
        anchor = "end"
        shift = -11
    return (
        f'<text class="beside" text-anchor="{anchor}" x="{shift}" y="3.5"'
        f' transform="translate({x:.1f} {y:.1f}) rotate({angle:.1f})">{escape(label)}</text>'
    )


def _list_legend(topology: Topology, length: int) -> Iterator[tuple[str, str]]:
    """Yield the legend: each link kind with its label, then wrapped text lines without a kind."""
    yield from ((kind, f"{kind} link") for kind, pairs in topology.lines.pairs.items() if pairs)
    if topology.lines.note:
        yield "note", topology.lines.note
    for peer in topology.absent:
        text = f"missing: {clean(peer.label)}  {clean(peer.reason)}"
        yield from (("", line) for line in textwrap.wrap(text, length, subsequent_indent="      "))


def _draw_legend(rows: Iterable[tuple[str, str]], y: float) -> Iterator[str]:
    for kind, text in rows:
        if kind:
            yield f'<line class="{kind}" x1="20" y1="{y:.0f}" x2="54" y2="{y:.0f}"/>'
        indent = 5 * (len(text) - len(text.lstrip()))
        css_class = "small" if kind else "small lost-text"
        yield _text(60 if kind else 20 + indent, y + 4, text.lstrip(), css_class)
        y += _LINE_HEIGHT


def _text(x: float, y: float, text: str, css_class: str) -> str:
    return f'<text class="{css_class}" x="{x:.1f}" y="{y:.1f}">{escape(text)}</text>'


def _quoted(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'
