"""Changes single entries of a YAML file, and keeps every other byte. No I/O.

ruamel.yaml only locates the entries: its own output would change the indentation and folding of other lines.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from ruamel.yaml import YAML, MappingNode, Node, ScalarNode
from ruamel.yaml.error import YAMLError
from ruamel.yaml.tokens import FlowEntryToken

#: By key: the YAML text of its new value, the changes inside its mapping, or None to remove it.
Changes: TypeAlias = Mapping[str, "str | Changes | None"]
#: Start, end and replacement.
_Splice = tuple[int, int, str]

_PLAIN_KEY: Final = re.compile(r"(?!(?:y|n|yes|no|on|off|true|false|null)$)[a-z][\w.-]*", re.IGNORECASE)
_AFTER_KEY: Final = re.compile(r"\s*:\s*(?:&\S+\s+)?")
_LINE_REST: Final = re.compile(r"[^\r\n]*\r?\n?")
_SEPARATOR: Final = re.compile(r"(?:\s*, *)?")


class Document:
    """A file with a mapping. Its methods raise ValueError for what cannot be parsed or changed."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._newline = match[0] if (match := re.search(r"\r\n?|\n", text)) else "\n"
        try:
            self._root = YAML(typ="safe", pure=True).compose(text)
            # The position of a node is not enough, because an alias has that of its anchor.
            self._ends: list[int] = sorted(
                token.end_mark.index
                for token in YAML(typ="safe", pure=True).scan(text)
                if token.end_mark.index > token.start_mark.index and not isinstance(token, FlowEntryToken)
            )
        except YAMLError as error:
            raise ValueError(" ".join(str(error).replace(' in "<unicode string>",', " at").split())) from None

    def read(self, *path: str) -> Any:
        """Return a value as it is written, with all scalars as text; None if it is absent."""
        node = self._root
        for name in path:
            entries = node.value if isinstance(node, MappingNode) else ()
            node = next((value for key, value in entries if key.value == name), None)
        return _unwrap(node)

    def edit(self, changes: Changes) -> str:
        """Return the new text. A mapping that loses all its entries is removed."""
        text = self._text
        if isinstance(self._root, MappingNode):
            splices = sorted(self._edit(self._root, changes), key=lambda splice: splice[:2])
        else:
            splices = [self._insert_lines(len(text), changes, 0)]
        for start, end, replacement in reversed(splices):
            text = text[:start] + replacement + text[end:]
        return text

    def _edit(self, node: MappingNode, changes: Changes) -> Iterator[_Splice]:
        limits = [key.start_mark.index for key, _ in node.value[1:]]
        limits.append(node.end_mark.index - bool(node.flow_style))
        for (key, value), limit in zip(node.value, limits, strict=False):
            if key.value in changes:
                yield from self._edit_entry(key, value, self._find_end(limit), changes[key.value], node)
        present = {key.value for key, _ in node.value}
        added = _prune({key: value for key, value in changes.items() if key not in present})
        if added and node.flow_style:
            position = self._text.index("{", node.start_mark.index) + 1
            is_alone = all(_is_emptied(value, changes.get(key.value, "")) for key, value in node.value)
            yield position, position, _format_flow(added) + ("" if is_alone else ", ")
        elif added:
            position = self._skip(_LINE_REST, self._find_end(limits[-1]))
            yield self._insert_lines(position, added, node.value[0][0].start_mark.column)

    def _insert_lines(self, position: int, entries: Changes, column: int) -> _Splice:
        lines = self._format_block(entries, column)
        if position == 0 or self._text[position - 1] in "\r\n":  # unless the last line has no line break
            lines = lines.removeprefix(self._newline) + self._newline
        return position, position, lines

    def _edit_entry(
        self, key: Node, value: Node, end: int, change: str | Changes | None, parent: MappingNode
    ) -> Iterator[_Splice]:
        start, old = key.start_mark.index, self._text[self._skip(_AFTER_KEY, key.end_mark.index) : end]
        is_alias = value.start_mark.index < start
        if isinstance(change, Mapping) and not _is_emptied(value, change):
            if isinstance(value, MappingNode) and not is_alias:
                yield from self._edit(value, change)
            elif added := _prune(change):
                merged = f"<<: {old}, " if is_alias else ""
                yield key.end_mark.index, end, f": {{{merged}{_format_flow(added)}}}"
            return
        comments = re.findall(r"\s(#[^\r\n]*)", self._text[start:end])
        kept = "".join(f"{comment}{self._newline}{' ' * key.start_mark.column}" for comment in comments)
        if isinstance(change, str):
            yield start, end, f"{kept}{self._text[start : key.end_mark.index]}: {change}"
        elif parent.flow_style:
            yield start, self._skip(_SEPARATOR, end), kept
        elif kept or self._text[end : self._skip(_LINE_REST, end)].strip():
            yield start, end + (self._text[end : end + 1] == " "), kept
        else:
            yield start - key.start_mark.column, self._skip(_LINE_REST, end), ""

    def _find_end(self, limit: int) -> int:
        """Return the end of the last token before a position, without the line breaks of a block scalar."""
        return len(self._text[: self._ends[bisect_right(self._ends, limit) - 1]].rstrip())

    def _skip(self, pattern: re.Pattern[str], position: int) -> int:
        return match.end() if (match := pattern.match(self._text, position)) else position

    def _format_block(self, entries: Changes, column: int) -> str:
        return "".join(
            f"{self._newline}{' ' * column}{_format_key(key)}:"
            + (self._format_block(value, column + 2) if isinstance(value, Mapping) else f" {value}")
            for key, value in _prune(entries).items()
        )


def _unwrap(node: Node | None) -> Any:
    if node is None or isinstance(node, ScalarNode):
        return node and node.value
    if isinstance(node, MappingNode):
        return {key.value: _unwrap(value) for key, value in node.value}
    return [_unwrap(item) for item in node.value]


def _prune(changes: Changes) -> Changes:
    """Return the changes without the removals."""
    pruned = {key: _prune(value) if isinstance(value, Mapping) else value for key, value in changes.items()}
    return {key: value for key, value in pruned.items() if value}


def _is_emptied(node: Node, change: str | Changes | None) -> bool:
    if not (isinstance(change, Mapping) and isinstance(node, MappingNode) and node.value):
        return change is None
    return not _prune(change) and all(
        _is_emptied(value, change.get(key.value, "")) for key, value in node.value
    )


def _format_flow(entries: Changes) -> str:
    return ", ".join(
        f"{_format_key(key)}: " + (f"{{{_format_flow(value)}}}" if isinstance(value, Mapping) else f"{value}")
        for key, value in entries.items()
    )


def _format_key(key: str) -> str:
    return key if _PLAIN_KEY.fullmatch(key) else json.dumps(key)
