"""Graph layout for the topology image. The same graph always gives the same layout.

Dense graphs are drawn on a circle. Others are arranged as if links were springs and nodes repelled each other
(Fruchterman and Reingold, 1991), starting from the circle.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Final

Point = tuple[float, float]

#: Graphs with at least this share of all possible links are drawn on a circle.
_DENSE: Final = 0.5
#: Budget of steps times node pairs; about one second of CPU time.
_WORK: Final = 1_000_000
_MAX_STEPS: Final = 400
_GRAVITY: Final = 0.04


def place_nodes(count: int, links: Iterable[tuple[int, int]]) -> list[Point]:
    """Return a point between (0, 0) and (1, 1) for each of the nodes 0 to count - 1."""
    if count < 2:
        return [(0.5, 0.5)] * count
    pairs = sorted({(min(pair), max(pair)) for pair in links if pair[0] != pair[1]})
    circle = [_on_circle(index, count) for index in range(count)]
    if len(pairs) >= _DENSE * count * (count - 1) / 2:
        return circle
    return _stretch(_relax(_initial_layout(count, pairs), pairs))


def _on_circle(index: int, count: int) -> Point:
    """Return the position of a node on a circle, clockwise from the top."""
    angle = 2 * math.pi * index / count - math.pi / 2
    return 0.5 + 0.5 * math.cos(angle), 0.5 + 0.5 * math.sin(angle)


def _initial_layout(count: int, pairs: Sequence[tuple[int, int]]) -> list[Point]:
    """Place nodes on the circle in depth-first order, so that chains do not start out tangled."""
    neighbors: list[list[int]] = [[] for _ in range(count)]
    for node, other in pairs:
        neighbors[node].append(other)
        neighbors[other].append(node)
    order: dict[int, int] = {}
    for start in sorted(range(count), key=lambda node: (len(neighbors[node]), node)):
        stack = [start]
        while stack:
            node = stack.pop()
            if node not in order:
                order[node] = len(order)
                stack.extend(reversed(neighbors[node]))
    return [_on_circle(order[node], count) for node in range(count)]


def _relax(points: list[Point], pairs: Sequence[tuple[int, int]]) -> list[Point]:
    count = len(points)
    ideal = math.sqrt(1 / count)
    steps = min(_MAX_STEPS, max(30, _WORK // (count * count)))
    positions = [list(point) for point in points]
    for step in range(steps):
        forces = [[_GRAVITY * (0.5 - x) / ideal, _GRAVITY * (0.5 - y) / ideal] for x, y in positions]
        for node in range(count):
            x, y = positions[node]
            for other in range(node):
                dx = x - positions[other][0]
                dy = y - positions[other][1]
                repulsion = ideal * ideal / max(dx * dx + dy * dy, 1e-9)
                forces[node][0] += dx * repulsion
                forces[node][1] += dy * repulsion
                forces[other][0] -= dx * repulsion
                forces[other][1] -= dy * repulsion
        for node, other in pairs:
            dx = positions[node][0] - positions[other][0]
            dy = positions[node][1] - positions[other][1]
            pull = math.hypot(dx, dy) / ideal
            forces[node][0] -= dx * pull
            forces[node][1] -= dy * pull
            forces[other][0] += dx * pull
            forces[other][1] += dy * pull
        max_move = 0.15 * (1 - step / steps) + 0.002
        for point, (dx, dy) in zip(positions, forces, strict=True):
            length = math.hypot(dx, dy)
            if length > 0:
                point[0] += dx / length * min(length, max_move)
                point[1] += dy / length * min(length, max_move)
    return [(x, y) for x, y in positions]


def _stretch(points: Sequence[Point]) -> list[Point]:
    """Scale the points to fill the square in both directions; a straight line stays in the middle."""
    (left, top), (right, bottom) = (tuple(map(pick, zip(*points, strict=True))) for pick in (min, max))
    return [(_normalize(x, left, right), _normalize(y, top, bottom)) for x, y in points]


def _normalize(value: float, low: float, high: float) -> float:
    return (value - low) / (high - low) if high - low > 1e-6 else 0.5
