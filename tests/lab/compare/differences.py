"""Turns two snapshots into a diff, without what differs between two runs of the same code."""

from __future__ import annotations

import difflib
import json
import re
from functools import cache
from typing import Any

from tests.lab.compare import variations
from tests.lab.compare.aliases import Aliases
from tests.lab.compare.sections import Sections


def list_differences(old: dict[str, Sections], new: dict[str, Sections]) -> list[str]:
    """The lines of a diff, with a heading for each section that differs."""
    before, after = normalize(old), normalize(new)
    lines = []
    for title in before | after:
        diff = list(difflib.unified_diff(before.get(title, []), after.get(title, []), n=1, lineterm=""))
        if diff:
            lines.append(f"=== {title}")
            lines += ("  ..." if line.startswith("@@") else line for line in diff[3:])
    return lines


def normalize(snapshot: dict[str, Sections]) -> dict[str, list[str]]:
    """The lines of each section, by host and title."""
    normalized = {}
    for host, sections in snapshot.items():
        aliases = Aliases(snapshot, host.split()[0])
        for title, section in sections.items():
            title = _mask("", aliases.apply(title))
            lines = _flatten(section, f"{title} ", aliases)
            normalized[f"{host}: {title}"] = [line.removeprefix(f"{title} ") for line in lines]
    return normalized


def _flatten(value: Any, path: str, aliases: Aliases) -> list[str]:
    """Return a line for each value. It starts with the path, so that a diff shows where it belongs."""
    if _matches(variations.IGNORED, path):
        return [f"{path}: <ignored>"]
    if isinstance(value, dict) and value:
        fields = (_flatten(field, f"{path}.{aliases.apply(key)}", aliases) for key, field in value.items())
        return [line for field in sorted(fields) for line in field]
    if isinstance(value, list) and value:
        return _join(path, [_flatten(item, f"{path}[{_identify(item, aliases)}]", aliases) for item in value])
    if isinstance(value, str) and "\n" in value:
        return _join(path, [[f"{path}| {line}"] for line in _split(path, aliases.apply(value))])
    return [f"{path}: {_mask(path, aliases.apply(json.dumps(value, ensure_ascii=False)))}"]


def _split(path: str, text: str) -> list[str]:
    """Return the masked lines of a text: one for each IPsec policy, and one for each BPF instruction."""
    if path == "IPsec policy ":
        text = text.replace("\n\t", "")
    lines = [_mask(path, line) for line in text.splitlines()]
    return [part for line in lines for part in line.split(",")] if path.startswith("tc filters ") else lines


def _identify(item: Any, aliases: Aliases) -> str:
    """The name of a device, the owner of an address, or the key of a database row."""
    if not isinstance(item, dict):
        return ""
    if item.keys() in ({"key", "value"}, {"name", "value"}):
        return item.get("key") or item["name"]
    return aliases.apply(item.get("ifname") or item.get("ident") or "")


def _join(path: str, items: list[list[str]]) -> list[str]:
    if _matches(variations.SETS, path):
        items = sorted(map(list, set(map(tuple, items))))
    elif _matches(variations.UNORDERED, path):
        items = sorted(items)
    return [line for item in items for line in item]


def _mask(path: str, text: str) -> str:
    for pattern, replacement in _find_masks(path):
        text = pattern.sub(replacement, text)
    return text


@cache
def _find_masks(path: str) -> list[tuple[re.Pattern[str], Any]]:
    return [(re.compile(what), mask) for where, what, mask in variations.MASKS if re.search(where, path)]


@cache
def _matches(patterns: tuple[str, ...], path: str) -> bool:
    return any(re.search(pattern, path) for pattern in patterns)
