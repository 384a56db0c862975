"""`weave status topology` for a terminal: a tree of this host's links, then a table of all links.

Problems come first, and similar links are grouped, so that it stays readable with many hosts. Pipes get the
same text, so lines are broken here and not by rich, which would break them in other places.
"""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import starmap
from typing import Final, NamedTuple

from rich.cells import cell_len, set_cell_size
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text
from rich.tree import Tree

from weave_cli.base.durations import describe_duration, format_milliseconds
from weave_cli.cli.output.rendering import make_table, render, styled
from weave_cli.cli.status.topology import HostLink, LinkState, Node, Topology, missing_links
from weave_cli.diagnosis.host_states import HostCondition, natural_key

#: Larger sets of neighbors with similar links are shown as a group.
_MAX_UNGROUPED: Final = 8
_MAX_LABEL_WIDTH: Final = 20
#: With more hosts, missing links are listed instead of drawn in a table.
_MAX_TABLE_HOSTS: Final = 40
_NARROW_CELL: Final = 24
_MIN_WIDTH: Final = 30


class _Marks(NamedTuple):
    """The characters in the matrix of links."""

    diagonal: str
    yes: str
    partial: str
    no: str


class _UnicodeTree(Tree):
    TREE_GUIDES = [("   ", "│  ", "├─ ", "└─ ")]  # noqa: RUF012


class _AsciiTree(Tree):
    TREE_GUIDES = [("   ", "|  ", "|- ", "`- ")]  # noqa: RUF012


def draw_topology(
    topology: Topology, *, width: int, is_ascii: bool = False, colour: bool = False
) -> list[str]:
    """Draw the topology in lines of at most `width` columns, except for longer names and addresses."""
    return render(*_Drawing(topology, max(width, _MIN_WIDTH), is_ascii=is_ascii).parts(), colour=colour)


def clean(text: str) -> str:
    """Replace control characters; nicknames come from other hosts and are untrusted."""
    return "".join(character if character.isprintable() else "?" for character in text)


def label_nodes(topology: Topology) -> Mapping[str, str]:
    """Return each node's label by name: its nickname, plus its name if the nickname is not unique."""
    shared = Counter(node.nickname for node in topology.nodes)
    return {
        node.name: clean(
            node.nickname if node.nickname and shared[node.nickname] == 1 else f"{node.nickname}({node.name})"
        )
        for node in topology.nodes
    }


def describe_link(link: HostLink, *, is_mixed: bool) -> str:
    """Describe overlay and encryption briefly. With is_mixed, also mark unencrypted links."""
    if link.state is LinkState.PENDING:
        return "pending"
    encryption = " encrypted" if link.is_encrypted else " not encrypted" if is_mixed else ""
    return (link.overlay or "none") + encryption


def describe_round_trip(link: HostLink) -> str:
    """Format the round-trip time; empty if unknown."""
    return "" if link.round_trip_ms is None else f"{format_milliseconds(link.round_trip_ms)} ms"


class _Drawing:
    def __init__(self, topology: Topology, width: int, *, is_ascii: bool) -> None:
        self._topology = topology
        self._width = width
        self._tree_class = _AsciiTree if is_ascii else _UnicodeTree
        self._glyphs = _Marks(*"\\o?.") if is_ascii else _Marks(*"╲●◐·")
        self._labels = label_nodes(topology)
        self._own_links = topology.own_links()
        self._is_mixed = any(link.is_encrypted for link in self._own_links.values())
        self._silent = {
            key: host
            for key, host in topology.hosts.items()
            if host.is_in_mesh and (host.state is HostCondition.NOT_RESPONDING or host.is_silent)
        }
        self._kind_width = max((len(self._describe(link)) for link in self._own_links.values()), default=0)
        self._relayed: dict[str, list[Node]] = {}
        for node in topology.nodes:
            if node.via is not None and node.name not in self._own_links:
                self._relayed.setdefault(node.via, []).append(node)

    def parts(self) -> Iterator[RenderableType]:
        yield from self._wrap(self._headline())
        yield ""
        yield self._tree()
        if len(self._topology.nodes) > 2:
            yield ""
            yield from self._all_links()
        if self._topology.absent:
            yield ""
            yield from self._absent()

    def _wrap(self, text: str) -> list[str]:
        return textwrap.wrap(text, self._width)

    def _headline(self) -> str:
        topology = self._topology
        count = len(topology.nodes)
        if count == 1:
            return f"{self._labels[topology.own.name]} is the only host."
        parts = [f"{topology.count(LinkState.ESTABLISHED)} of {topology.max_links} links established"]
        parts += (
            f"{number} {state.value}"
            for state in (LinkState.ONE_SIDED, LinkState.PENDING)
            if (number := topology.count(state))
        )
        cut_off = sum(node.hops is None for node in topology.nodes)
        if cut_off:
            parts.append(f"{cut_off} unreachable")
        if self._silent:
            parts.append(f"{len(self._silent)} not responding")
        if topology.absent:
            parts.append(f"{len(topology.absent)} missing")
        return f"{count} hosts as seen from {self._labels[topology.own.name]}: {', '.join(parts)}."

    def _tree(self) -> Tree:
        own = self._topology.own
        title = Text.assemble((self._labels[own.name], "strong"), " ", styled(f"({own.name})", "dim"))
        tree = self._tree_class(title, guide_style="dim")
        singles, groups = self._group_neighbors()
        width = max((cell_len(self._labels[link.ends[1]]) for link in singles), default=0)
        for link in singles:
            branch = tree.add(Group(self._neighbor(link, width), *self._warnings(self._remarks(link))))
            for node in self._relayed.get(link.ends[1], []):
                hops = f"{node.hops} hops" if node.hops else "cannot be reached"
                branch.add(styled(f"{self._labels[node.name]}  {hops}"))
        for kind, links in groups.items():
            tree.add(Group(*self._group(kind, links)))
        for node in self._topology.nodes:
            if node.hops is None and node.name not in self._own_links:
                tree.add(Text.assemble(self._labels[node.name], "  ", ("cannot be reached", "bad")))
        return tree

    def _group_neighbors(self) -> tuple[list[HostLink], dict[tuple[str, ...], list[HostLink]]]:
        """Return the neighbors that get their own lines (problems first), and groups of similar neighbors.

        Neighbors are similar if their links have the same properties and problems, so that a problem that
        all hosts share is shown once.
        """
        by_kind: dict[tuple[str, ...], list[HostLink]] = {}
        for link in sorted(
            self._own_links.values(), key=lambda link: natural_key(self._labels[link.ends[1]])
        ):
            own = link.ends[1] if link.ends[1] in self._relayed else ""
            remarks = (remark.replace(self._labels[link.ends[1]], "them") for remark in self._remarks(link))
            by_kind.setdefault((self._describe(link), *remarks, own), []).append(link)
        groups = {kind[:-1]: links for kind, links in by_kind.items() if len(links) > _MAX_UNGROUPED}
        singles = [link for links in by_kind.values() if len(links) <= _MAX_UNGROUPED for link in links]
        singles.sort(key=self._is_fine)
        return singles, groups

    def _neighbor(self, link: HostLink, width: int) -> Table:
        kind = self._describe(link)
        columns: list[str | Text] = [
            set_cell_size(self._labels[link.ends[1]], width),
            styled(set_cell_size(kind, self._kind_width), "good" if self._is_fine(link) else "warn"),
            f"{'-' if link.ends[1] in self._silent else describe_round_trip(link):>8}",
        ]
        used = 3 + width + self._kind_width + 8 + 4
        if used + 2 + len(link.address) <= self._width:
            columns.append(link.address)
        return make_table([columns])

    def _describe(self, link: HostLink) -> str:
        is_silent = link.ends[1] in self._silent
        return HostCondition.NOT_RESPONDING if is_silent else describe_link(link, is_mixed=self._is_mixed)

    def _is_fine(self, link: HostLink) -> bool:
        return link.state is LinkState.ESTABLISHED and not any(self._remarks(link))

    def _remarks(self, link: HostLink) -> Iterator[str]:
        if host := self._silent.get(link.ends[1]):
            yield f"{host.reason} for {describe_duration(host.seconds or 0)}"
            return
        if link.state is LinkState.ONE_SIDED:
            yield "only one end reports the link so far"
        if link.path_mtu:
            path_mtu = link.path_mtu if isinstance(link.path_mtu, int) else "lower"
            yield f"the path MTU is {path_mtu}, but the network's MTU is {link.mtu}"
        if link.trouble:
            yield clean(link.trouble)

    def _warnings(self, remarks: Iterable[str]) -> Iterator[Text]:
        for remark in remarks:
            for line in textwrap.wrap(f"! {remark}", self._width - 6):
                yield Text.assemble("   ", styled(line, "warn"))

    def _group(self, kind: tuple[str, ...], links: Sequence[HostLink]) -> Iterator[Text]:
        rtts = [link.round_trip_ms for link in links if link.round_trip_ms is not None]
        span = f", {format_milliseconds(min(rtts))} to {format_milliseconds(max(rtts))} ms" if rtts else ""
        if len(f"{len(links)} hosts via {kind[0]}{span}:") + 3 > self._width:
            span = ""
        description = styled(kind[0], "good" if len(kind) == 1 else "warn")
        yield Text.assemble(f"{len(links)} hosts via ", description, f"{span}:")
        yield from self._warnings(kind[1:])
        cells = [(self._labels[link.ends[1]], describe_round_trip(link)) for link in links]
        name_width = max(cell_len(name) for name, _ in cells)
        for line in _in_columns(
            [f"{set_cell_size(name, name_width)} {rtt:>8}" for name, rtt in cells], self._width - 6
        ):
            yield styled(f"   {line}")

    def _all_links(self) -> Iterator[RenderableType]:
        """Draw a matrix if links are missing and it fits; otherwise list the missing or existing links."""
        missing = list(missing_links(self._topology))
        if not missing:
            subject = "All other hosts" if self._silent else "All hosts"
            yield from self._wrap(f"{subject} are connected to each other.")
            return
        count = len(self._topology.nodes)
        labels = [
            set_cell_size(label, min(cell_len(label), _MAX_LABEL_WIDTH)) for label in self._labels.values()
        ]
        label_width = max(map(cell_len, labels))
        digits = len(str(count))
        for gap in (" ", ""):
            needed = label_width + 1 + digits + 1 + (1 + len(gap)) * count
            if count <= _MAX_TABLE_HOSTS and needed <= self._width:
                yield self._matrix(labels, digits, gap)
                return
        if len(missing) <= self._topology.count(LinkState.ESTABLISHED):
            yield from self._wrap("All hosts are connected to each other, except:")
            yield from self._adjacency(missing)
        else:
            yield "Links:"
            yield from self._adjacency(
                [link.ends for link in self._topology.links if link.state is LinkState.ESTABLISHED]
            )

    def _matrix(self, labels: Sequence[str], digits: int, gap: str) -> Table:
        glyphs = self._glyphs
        nodes = self._topology.nodes
        marks = {
            frozenset(link.ends): (
                (glyphs.yes, "good") if link.state is LinkState.ESTABLISHED else (glyphs.partial, "warn")
            )
            for link in self._topology.links
        }
        rows: list[tuple[str, str | Text]] = []
        for digit in range(digits):
            numbers = (f"{number:>{digits}}"[digit] for number in range(1, len(nodes) + 1))
            rows.append(("", " " * (digits + 1) + gap.join(numbers)))
        for number, (node, label) in enumerate(zip(nodes, labels, strict=True), 1):
            cells = [marks.get(frozenset((node.name, other.name)), (glyphs.no, "dim")) for other in nodes]
            cells[number - 1] = glyphs.diagonal, "dim"
            rows.append((label, Text(f"{number:>{digits}} ") + Text(gap).join(starmap(styled, cells))))
        used = [f"{glyphs.yes} link"]
        if any(glyph == glyphs.partial for glyph, _ in marks.values()):
            used.append(f"{glyphs.partial} pending, or one end only")
        used.append(f"{glyphs.no} none")
        return make_table([*rows, ("", "   ".join(used))], gap=1)

    def _adjacency(self, pairs: Iterable[tuple[str, str]]) -> Iterator[str]:
        """List each pair once, under the host that is in more pairs."""
        neighbors: dict[str, set[str]] = {node.name: set() for node in self._topology.nodes}
        for first, other in pairs:
            neighbors[first].add(other)
            neighbors[other].add(first)
        order = {node.name: place for place, node in enumerate(self._topology.nodes)}
        rows: list[tuple[str, str]] = []
        for name in sorted(neighbors, key=lambda name: (-len(neighbors[name]), order[name])):
            others = sorted(neighbors[name], key=order.__getitem__)
            for other in others:
                neighbors[other].discard(name)
            if others:
                text = ", ".join(self._labels[other] for other in others)
                rows.append((f"{self._labels[name]} - ", text))
        if all(cell_len(head + text) <= _NARROW_CELL for head, text in rows):
            cells = [head + text for head, text in rows]
            yield from (f"  {line}" for line in _in_columns(cells, self._width - 2))
            return
        for head, text in rows:
            indent = " " * min(len(head) + 2, 12)
            yield from textwrap.wrap(text, self._width, initial_indent=f"  {head}", subsequent_indent=indent)

    def _absent(self) -> Iterator[str]:
        yield "Missing hosts:"
        for peer in self._topology.absent:
            yield from textwrap.wrap(
                f"! {clean(peer.label)}  {clean(peer.reason)}",
                self._width,
                initial_indent="  ",
                subsequent_indent="      ",
            )


def _in_columns(cells: Sequence[str], width: int) -> Iterator[str]:
    """Fill columns from top to bottom, like `ls`."""
    cell_width = max(cell_len(cell) for cell in cells)
    count = max(1, (width + 3) // (cell_width + 3))
    rows = -(-len(cells) // count)
    for row in range(rows):
        yield "   ".join(set_cell_size(cell, cell_width) for cell in cells[row::rows]).rstrip()
